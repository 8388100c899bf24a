#!/bin/sh
# Runs two replicas of a table in Debian's ClickHouse 18.16, and kills the keepright leader and then
# a replica.
#   tests/apps/clickhouse.sh [BINARY]     the release build if none is given
# Needs Debian's package clickhouse-server, and Python; installs the package with apt-get if possible.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../clients/setup.sh"
needs /usr/sbin/clickhouse-server clickhouse-server
PYTHONPATH="$HERE/../clients:$HERE/../kazoo" exec python3 "$HERE/clickhouse/replicas.py" "$BINARY"
