#!/bin/sh
# Writes the licenses of keepright and of the libraries in its packaged server.
#   deploy/notices.sh DIR      makes DIR/LICENSE-APACHE, DIR/LICENSE-MIT and DIR/THIRD-PARTY-NOTICES
# The first run compiles cargo-about. The build directory keeps that program and its result.
set -eu
mkdir -p "${1:?usage: deploy/notices.sh DIR}"
out="$(cd "$1" && pwd)"
cd "$(dirname "$0")/.."
tools="${CARGO_TARGET_DIR:-target}/tools"
inputs="$(cat Cargo.lock Cargo.toml crates/*/Cargo.toml deploy/notices.sh deploy/notices/* | sha256sum)"
notices="$tools/notices-${inputs%% *}"
# Several packages may be built at once.
mkdir -p "$tools"
exec 9> "$tools/notices.lock"
flock 9
if [ ! -f "$notices" ]; then
    # Without optimization, cargo-about compares the license texts for many minutes.
    CARGO_PROFILE_DEV_OPT_LEVEL=1 CARGO_PROFILE_DEV_DEBUG=false cargo install --quiet --locked \
        --debug --root "$tools" --features cli cargo-about@0.9.3
    cargo fetch --quiet --locked
    "$tools/bin/cargo-about" generate --frozen --fail --config deploy/notices/about.toml \
        --manifest-path crates/keepright/Cargo.toml --features "kerberos opentelemetry" \
        --output-file "$notices.new" deploy/notices/template.hbs
    mv "$notices.new" "$notices"
fi
cp "$notices" "$out/THIRD-PARTY-NOTICES"
cp LICENSE-APACHE LICENSE-MIT "$out"
