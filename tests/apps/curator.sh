#!/bin/sh
# Runs the recipes of Apache Curator 5.9 against three servers, and kills the leader twice.
#   tests/apps/curator.sh [BINARY]     the release build if none is given
# Needs a JDK 17 and Python with venv. Curator and ZooKeeper's client come from pyspark (450 MB).
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../clients/setup.sh"
venv pyspark pyspark==4.1.1
CLASSPATH="$(echo "$VENV"/lib/python*/site-packages/pyspark/jars)/*:$CACHE/curator"
export CLASSPATH
javac -d "$CACHE/curator" "$HERE/curator/Recipes.java"
exec python3 "$HERE/../clients/run.py" "$BINARY" java Recipes
