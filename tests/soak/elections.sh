#!/bin/sh
# Runs three servers at full write load on an overloaded machine, and fails if the epoch changes.
#   tests/soak/elections.sh [BINARY] [--minutes N] [--burners N]
# The defaults are the release build, 30 minutes, and two busy processes per core.
set -eu
BINARY=""
case "${1:--}" in
    -*) ;;
    *) BINARY="$1" && shift ;;
esac
. "$(dirname "$0")/../kazoo/setup.sh"
PYTHONPATH="$(dirname "$0")/../kazoo" exec "$PYTHON" "$(dirname "$0")/elections.py" "$BINARY" "$@"
