#!/bin/sh
# Sends the same random requests to Apache ZooKeeper 3.9 and keepright, and compares the responses
# and events. It first checks the intended differences, and edge cases that random requests rarely
# reach.
#   tests/zookeeper/responses.sh [STEPS [BINARY [SEED...]]]
# 2,000 steps, the release build and the seeds 1 and 2 if none are given. Needs Java; ZooKeeper is
# installed by classpath.sh. Takes a minute for each seed.
set -eu
STEPS="${1:-2000}"
BINARY="${2:-}"
shift $(($# < 2 ? $# : 2))
here="$(cd "$(dirname "$0")" && pwd)"
ZOOKEEPER_CLASSPATH="$("$here/classpath.sh" 3.9)"
export ZOOKEEPER_CLASSPATH
. "$here/../kazoo/setup.sh"
export PYTHONPATH="$here/../kazoo"
"$PYTHON" "$here/differences.py" "$BINARY"
"$PYTHON" "$here/edge_cases.py" "$BINARY"
exec "$PYTHON" "$here/responses.py" "$BINARY" "$STEPS" "${@:-1 2}"
