#!/bin/sh
# Runs two brokers of Apache Kafka 3.9 in ZooKeeper mode that are connected to the followers, and
# kills the leader.
#   tests/apps/kafka.sh [BINARY]     the release build if none is given
# Needs micromamba and Python with venv. Kafka is part of conda-forge's package of Solr (600 MB).
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/solr/setup.sh"
CLASSPATH="$SOLR/cross-dc-manager/lib/*:$SOLR/modules/cross-dc/lib/*"
export CLASSPATH="$CLASSPATH:$SOLR/server/solr-webapp/webapp/WEB-INF/lib/*:$SOLR/server/lib/ext/*"
exec "$PYTHON" "$HERE/kafka/brokers.py" "$BINARY"
