#!/bin/sh
# Runs the twelve stress workloads of ClickHouse Keeper, and kills the keepright leader during each.
#   tests/apps/keeper-workloads.sh [BINARY]     the release build if none is given
# Needs Python with venv.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../kazoo/setup.sh"
PYTHONPATH="$(dirname "$0")/../clients:$(dirname "$0")/../kazoo" exec "$PYTHON" "$(dirname "$0")/clickhouse/workloads.py" "$BINARY"
