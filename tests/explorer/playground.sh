#!/bin/sh
# Builds the playground, and tests it in headless Chromium.
#   tests/explorer/playground.sh [PAGE [FOLDER]]    builds PAGE if it is omitted; saves screenshots in FOLDER
# Requires python3 and chromium. Installs Debian's chromium package if it is missing.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
. "$root/tests/explorer/browser.sh"
if [ "$#" = 0 ]; then
    # Optimizing would take much longer than the test. The book must not publish this slow page, so
    # it has its own name.
    set -- "$root/target/playground-unoptimized.html"
    CARGO_PROFILE_RELEASE_OPT_LEVEL=0 "$root/models/playground/build.sh" "$1"
fi
python3 "$root/tests/explorer/playground.py" "$@"
