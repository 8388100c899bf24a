#!/bin/sh
# Runs two nodes of Apache Solr 10 that are connected to the followers, and kills the leader.
#   tests/apps/solr.sh [BINARY]     the release build if none is given
# Needs micromamba and Python with venv. Solr and Java come from conda-forge (600 MB).
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/solr/setup.sh"
exec "$PYTHON" "$HERE/solr/live_nodes.py" "$BINARY"
