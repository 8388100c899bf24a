#!/bin/sh
# Tests Kerberos logins of kazoo, the Java and C clients and keepright's tools, with a real KDC.
#   tests/kerberos/session.sh [BINARY]     the release build if none is given
# Needs Python with venv. Installs Debian's packages of MIT Kerberos, Java, ZooKeeper and a C
# toolchain with apt-get if they are missing. The realm exists only in a temporary directory.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../clients/setup.sh"
. "$HERE/setup.sh"
CLASSPATH="${ZOOKEEPER_CLASSPATH:-$("$HERE/../zookeeper/classpath.sh")}"
export CLASSPATH
. "$HERE/c-client.sh"
exec "$PYTHON" "$HERE/session.py" "$BINARY"
