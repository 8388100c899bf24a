# Runs the same checks as `.ci/run`, checks the dependencies for advisories, and builds with the
# oldest supported Rust.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # An advisory can appear without a change of the code.
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      # A fixed compiler keeps the lints of a new release from failing an unrelated change.
      - name: Install the oldest supported Rust
        run: |
          version="$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)"
          rustup toolchain install "$version" --profile minimal --component clippy,rustfmt --no-self-update
          rustup default "$version"
      - name: Run CI
        run: .ci/run
      - name: Check the server with all features
        run: cargo check --locked -p keepright --all-features

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install cargo-deny
        run: cargo install --locked cargo-deny@0.19.0
      - name: Check the advisories, licenses and sources
        run: cargo deny --locked --workspace check
