#!/bin/sh
# Runs ClickHouse 26.9, which uses ClickHouse Keeper's operations, while the keepright leader is
# killed. ClickHouse comes from its official Python package.
#   tests/apps/clickhouse-keeper.sh [BINARY]     the release build if none is given
# Needs Python with venv.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../clients/setup.sh"
venv clickhouse chdb-core==26.9.0
PYTHONPATH="$HERE/../clients:$HERE/../kazoo" exec "$VENV/bin/python" "$HERE/clickhouse/keeper.py" "$BINARY"
