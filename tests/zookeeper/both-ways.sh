#!/bin/sh
# Starts keepright on a data directory of Apache ZooKeeper 3.8, and the reverse. Both must have the
# same znodes (data, ACL and stat) and the same sessions.
#   tests/zookeeper/both-ways.sh [ZNODES [BINARY [STEP...]]]
# 100,000 znodes and the release build if none are given. Steps: 1 from ZooKeeper, 2 from keepright,
# 3 ZooKeeper killed in the middle of a snapshot under load, 4 to 7 the first two with snapshots
# compressed by gzip and snappy. Needs Debian's zookeeper and default-jre-headless, and installs
# them if possible. It takes several minutes.
set -eu
ZNODES="${1:-100000}"
BINARY="${2:-}"
shift $(($# < 2 ? $# : 2))
here="$(cd "$(dirname "$0")" && pwd)"
ZOOKEEPER_CLASSPATH="$("$here/classpath.sh" 3.8)"
export ZOOKEEPER_CLASSPATH
. "$here/../kazoo/setup.sh"
PYTHONPATH="$here/../kazoo" exec "$PYTHON" "$here/both_ways.py" "$BINARY" "$ZNODES" "$@"
