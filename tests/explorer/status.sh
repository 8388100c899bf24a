#!/bin/sh
# Tests a server's status page and its znode browser in headless Chromium.
#   tests/explorer/status.sh [BINARY [FOLDER]]    builds the release version of keepright if BINARY is omitted;
#   saves screenshots in FOLDER
# Installs Debian's chromium package if it is missing. Everything stays on this machine.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
. "$root/tests/explorer/browser.sh"
if [ "$#" = 0 ]; then
    cargo build --release --quiet --manifest-path "$root/Cargo.toml" \
        -p keepright --features kerberos,opentelemetry
    set -- "${CARGO_TARGET_DIR:-$root/target}/release/keepright"
fi
python3 "$root/tests/explorer/status.py" "$@"
