#!/bin/sh
# Runs Patroni 4.1 with three PostgreSQL servers, and kills the keepright leader and then the
# primary. No acknowledged row may be lost.
#   tests/apps/patroni.sh [BINARY]     the release build if none is given
# Needs Debian's package postgresql and Python with venv; installs the package with apt-get if it
# may. Patroni comes from PyPI.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../clients/setup.sh"
needs /usr/lib/postgresql postgresql
venv patroni 'patroni[zookeeper]==4.1.5' 'psycopg[binary]==3.3.10' kazoo==2.11.0
# PostgreSQL refuses to run as root, so this namespace maps root to the user postgres.
AS_POSTGRES=
[ "$(id -u)" != 0 ] || AS_POSTGRES="unshare --user --map-user=postgres --map-group=postgres"
PYTHONPATH="$HERE/../clients:$HERE/../kazoo" exec $AS_POSTGRES "$VENV/bin/python" "$HERE/patroni/failover.py" "$BINARY"
