#!/bin/sh
# Performs a rolling upgrade of an ensemble to another build under load, and then a rollback.
#   tests/upgrade/upgrade.sh [OTHER [BINARY]]
# The servers are upgraded from BINARY to OTHER. BINARY defaults to the release build, and OTHER to
# BINARY.
set -eu
OTHER="${1:-}"
BINARY="${2:-}"
. "$(dirname "$0")/../kazoo/setup.sh"
PYTHONPATH="$(dirname "$0")/../kazoo" exec "$PYTHON" "$(dirname "$0")/upgrade.py" "$BINARY" "${OTHER:-$BINARY}"
