#!/bin/sh
# Repeatedly kills random servers of three with SIGKILL under load. No acknowledged write may be
# lost, and all servers must have the same tree, both when queried and on disk.
#   tests/kill/kill9.sh [ROUNDS] [BINARY]     5 rounds and the release build if none are given
# SEED=n repeats the choices of an earlier run. A round takes about 8 s.
set -eu
ROUNDS="${1:-5}"
BINARY="${2:-}"
here="$(cd "$(dirname "$0")" && pwd)"
. "$here/../kazoo/setup.sh"
PYTHONPATH="$here/../kazoo" exec "$PYTHON" "$here/kill9.py" "$BINARY" "$ROUNDS" "${SEED:-}"
