#!/bin/sh
# Runs the ZooKeeper tests of OpenStack's tooz 9.2 and taskflow 6.5 against three servers, before
# and after the leader is killed. It then kills the leader while jobs run and a lock is held.
#   tests/apps/openstack.sh [BINARY]     the release build if none is given
# Needs Python with venv and a C compiler; the packages come from PyPI.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../clients/setup.sh"
# The suites import the packages after the first line for their other backends.
venv openstack tooz==9.2.0 taskflow==6.5.0 kazoo==2.11.0 'pytest<9' oslotest testtools fixtures ddt \
    etcd3gw sysv_ipc pymemcache redis sqlalchemy sqlalchemy-utils alembic
PYTHON="$VENV/bin/python"
export PYTHON
cd "$CACHE"
python3 "$HERE/../clients/suite.py" "$BINARY" "$HERE/openstack/suites.sh"
exec python3 "$HERE/../clients/run.py" "$BINARY" "$PYTHON" "$HERE/openstack/jobs.py"
