#!/bin/sh
# Uses kazoo to test a leader that does not serve clients, and local sessions.
#   tests/kazoo/options.sh [BINARY]     the release build if none is given
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
exec "$PYTHON" "$(dirname "$0")/options.py" "$BINARY"
