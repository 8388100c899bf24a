#!/bin/sh
# Runs the Java command line against three servers, and kills one server.
#   tests/clients/java.sh [BINARY]     the release build if none is given
# Needs Debian's packages zookeeper and default-jre-headless, and Python; installs the packages with
# apt-get if possible.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
needs "${ZKCLI:-/usr/share/zookeeper/bin/zkCli.sh}" zookeeper default-jre-headless
exec python3 "$HERE/command_lines.py" java "$BINARY"
