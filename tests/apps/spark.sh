#!/bin/sh
# Runs a Spark 4.1 job with an active and a standby master, and kills the keepright leader and then
# a master.
#   tests/apps/spark.sh [BINARY]     the release build if none is given
# Needs Java 17 and Python with venv; Spark comes from PyPI: 450 MB.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../clients/setup.sh"
venv pyspark pyspark==4.1.1
PYTHONPATH="$HERE/../clients:$HERE/../kazoo" exec "$VENV/bin/python" "$HERE/spark/standby.py" "$BINARY"
