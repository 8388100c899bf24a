#!/bin/sh
# Uses kazoo to test servers whose disks were wiped, used standalone or swapped, or lack a file. No
# acknowledged write may be lost silently, and no two servers may differ
# (spec/extensions/lineage.md).
#   tests/kazoo/data.sh [BINARY]     the release build if none is given
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
exec "$PYTHON" "$(dirname "$0")/data.py" "$BINARY"
