#!/bin/sh
# Measures what the Java client, Curator and kazoo observe when the leader fails, with keepright and
# with ZooKeeper 3.9.5. docs/src/operators/performance.md describes the method.
#   benches/failover/run.sh [BINARY] [OPTION...]     the release build if none is given
# --help lists the options. Needs a JDK 17 and Python with venv, and installs ZooKeeper and the
# clients (a download of 450 MB).
set -eu
BINARY=""
case "${1:--}" in
    -*) ;;
    *) BINARY="$1" && shift ;;
esac
here="$(cd "$(dirname "$0")" && pwd)"
tests="$here/../../tests"
. "$tests/kazoo/setup.sh"
ZOOKEEPER_CLASSPATH="$("$tests/zookeeper/classpath.sh" 3.9)"
export ZOOKEEPER_CLASSPATH
PYTHONPATH="$tests/clients:$tests/kazoo" exec "$PYTHON" "$here/failover.py" "$BINARY" "$@"
