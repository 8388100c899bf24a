#!/bin/sh
# Builds the playground, and tests it in headless Chromium.
#   tests/explorer/playground.sh [PAGE [FOLDER]]    builds PAGE if it is omitted; saves screenshots in FOLDER
# Requires python3 and chromium. Installs Debian's chromium package if it is missing.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
. "$root/tests/explorer/browser.sh"
if [ "$#" = 0 ]; then
    "$root/models/playground/build.sh"
    set -- "${root}/target/playground.html"
fi
python3 "$root/tests/explorer/playground.py" "$@"
