#!/bin/sh
# Tests the playground in headless Chromium.
#   tests/explorer/playground.sh [BINARY [FOLDER]]    builds the release version of check if BINARY is omitted;
#   saves screenshots in FOLDER
# Requires python3 and chromium. Installs Debian's chromium package if it is missing.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
. "$root/tests/explorer/browser.sh"
if [ "$#" = 0 ]; then
    cargo build --release --quiet --manifest-path "$root/Cargo.toml" --bin check
    set -- "${CARGO_TARGET_DIR:-$root/target}/release/check"
fi
python3 "$root/tests/explorer/playground.py" "$@"
