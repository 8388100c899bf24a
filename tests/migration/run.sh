#!/bin/sh
# Migrates real ZooKeeper servers to keepright, back, and forward again, under a checked load.
#   tests/migration/run.sh [BINARY] [OPTION...]     the release build if none is given
# --help lists the options. Needs a JDK 17 and Python with venv, and installs ZooKeeper and the
# clients (a download of 450 MB).
set -eu
BINARY=""
case "${1:--}" in
    -*) ;;
    *) BINARY="$1" && shift ;;
esac
here="$(cd "$(dirname "$0")" && pwd)"
tests="$here/.."
. "$tests/kazoo/setup.sh"
ZOOKEEPER_3_8="$("$tests/zookeeper/classpath.sh" 3.8)"
ZOOKEEPER_3_9="$("$tests/zookeeper/classpath.sh" 3.9)"
export ZOOKEEPER_3_8 ZOOKEEPER_3_9
PYTHONPATH="$tests/kazoo" exec "$PYTHON" "$here/migrate.py" "$BINARY" "$@"
