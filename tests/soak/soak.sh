#!/bin/sh
# Runs three servers under a mixed load, and checks that their resource usage does not grow.
#   tests/soak/soak.sh [BINARY] [MINUTES]     the release build and 20 minutes if nothing is given
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../kazoo/setup.sh"
PYTHONPATH="$(dirname "$0")/../kazoo" exec "$PYTHON" "$(dirname "$0")/soak.py" "$BINARY" "${2:-20}"
