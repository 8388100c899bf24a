#!/bin/sh
# Counts how many of ZooKeeper's and ClickHouse Keeper's operations, commands and metrics Apache
# ZooKeeper 3.9.5 and keepright support.
#   tests/zookeeper/served.sh [BINARY]     the release build if none is given
# Needs Java; ZooKeeper is installed by classpath.sh. Takes half a minute.
set -eu
BINARY="${1:-}"
here="$(cd "$(dirname "$0")" && pwd)"
ZOOKEEPER_CLASSPATH="$("$here/classpath.sh" 3.9)"
export ZOOKEEPER_CLASSPATH
. "$here/../kazoo/setup.sh"
PYTHONPATH="$here/../kazoo" exec "$PYTHON" "$here/served.py" "$BINARY"
