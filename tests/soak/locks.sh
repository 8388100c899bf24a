#!/bin/sh
# Lets Curator's LeaderLatch and kazoo's Lock contend on three servers whose links flap and whose
# processes pause, and fails if a lock ever has two holders.
#   tests/soak/locks.sh [BINARY] [--minutes N] [--seed N]
# The defaults are the release build, 20 minutes and a random seed. Needs Linux, root and Python
# with venv. Installs kazoo, Curator, and Debian's JDK and iproute2 if they are missing.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
BINARY=""
case "${1:--}" in
    -*) ;;
    *) BINARY="$1" && shift ;;
esac
. "$here/../kazoo/setup.sh"
command -v javac > /dev/null || apt-get install -y -qq --no-install-recommends default-jdk-headless
command -v ip > /dev/null || apt-get install -y -qq --no-install-recommends iproute2
CLASSPATH="$("$here/../zookeeper/classpath.sh" 3.9)"
export CLASSPATH
PYTHONPATH="$here/../links" exec unshare --net "$PYTHON" "$here/locks.py" "$BINARY" "$@"
