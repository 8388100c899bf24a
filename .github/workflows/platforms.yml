# Builds and runs both programs on each platform. docs/src/reference/platforms.md lists the
# differences between the platforms.
name: Platforms

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, windows-2025]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - name: Install Rust
        run: rustup toolchain install stable --profile minimal --no-self-update
      - name: Build the checkers and the tests
        run: cargo +stable test --locked --no-run
      - name: Build the server
        run: cargo +stable build --locked -p keepright
      - name: Run the smoke test
        run: python tests/smoke.py target/debug
      - name: Check the models
        run: ./target/debug/check
      - name: Run the tests
        run: cargo +stable test --locked --no-fail-fast
