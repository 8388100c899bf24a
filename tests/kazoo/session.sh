#!/bin/sh
# Runs a kazoo session against three real servers, and kills some of them.
#   tests/kazoo/session.sh [BINARY]     the release build if none is given
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
exec "$PYTHON" "$(dirname "$0")/session.py" "$BINARY"
