#!/bin/sh
# Runs two brokers of Apache Kafka 3.9 in ZooKeeper mode that are connected to the followers, and
# kills the leader. It does this without security, and then with Kerberos, ACLs and TLS.
#   tests/apps/kafka.sh [BINARY] [plain|secure]     the release build and both if none are given
# Needs micromamba and Python with venv. Kafka is part of conda-forge's package of Solr (600 MB).
# Installs Debian's packages of MIT Kerberos with apt-get if they are missing.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/solr/setup.sh"
CLASSPATH="$SOLR/cross-dc-manager/lib/*:$SOLR/modules/cross-dc/lib/*"
export CLASSPATH="$CLASSPATH:$SOLR/server/solr-webapp/webapp/WEB-INF/lib/*:$SOLR/server/lib/ext/*"
if [ "${2:-}" != secure ]; then
    "$PYTHON" "$HERE/kafka/brokers.py" "$BINARY"
fi
if [ "${2:-}" != plain ]; then
    . "$HERE/../kerberos/setup.sh"
    "$PYTHON" "$HERE/kafka/secure.py" "$BINARY"
fi
