#!/bin/sh
# Writes the licenses of keepright and of the libraries in its packaged server.
#   deploy/notices.sh DIR      makes DIR/LICENSE-APACHE, DIR/LICENSE-MIT and DIR/THIRD-PARTY-NOTICES
# The first run compiles cargo-about, and installs it in the build directory.
set -eu
mkdir -p "${1:?usage: deploy/notices.sh DIR}"
out="$(cd "$1" && pwd)"
cd "$(dirname "$0")/.."
tools="${CARGO_TARGET_DIR:-target}/tools"
cargo install --quiet --locked --debug --root "$tools" --features cli cargo-about@0.9.3
cargo fetch --quiet --locked
"$tools/bin/cargo-about" generate --frozen --fail --config deploy/notices/about.toml \
    --manifest-path crates/keepright/Cargo.toml --features "kerberos opentelemetry" \
    --output-file "$out/THIRD-PARTY-NOTICES" deploy/notices/template.hbs
cp LICENSE-APACHE LICENSE-MIT "$out"
