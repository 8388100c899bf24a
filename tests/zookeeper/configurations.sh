#!/bin/sh
# Starts Apache ZooKeeper 3.9.5 with each configuration of src/config/tests/as_zookeeper.txt: does it do what is said there?
#   tests/zookeeper/configurations.sh
# Needs Java; ZooKeeper is installed by classpath.sh. Takes ten minutes. What keepright does with them is among the unit tests.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
ZOOKEEPER_CLASSPATH="$("$here/classpath.sh" 3.9)"
export ZOOKEEPER_CLASSPATH
PYTHONPATH="$here/../kazoo" exec python3 "$here/configurations.py"
