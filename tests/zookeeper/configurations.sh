#!/bin/sh
# Checks that Apache ZooKeeper 3.9.5 handles each configuration as src/config/tests/as_zookeeper.txt
# states.
#   tests/zookeeper/configurations.sh
# Needs Java, and takes ten minutes. The unit tests check the same configurations with keepright.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
ZOOKEEPER_CLASSPATH="$("$here/classpath.sh" 3.9)"
export ZOOKEEPER_CLASSPATH
PYTHONPATH="$here/../kazoo" exec python3 "$here/configurations.py"
