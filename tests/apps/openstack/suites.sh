#!/bin/sh
# Runs the suites against the server at HOST. PYTHON is an interpreter in which they are installed.
set -eu
run() {
    "$PYTHON" -m pytest -q --no-header --no-summary -p no:cacheprovider --pyargs "$@"
}
TOOZ_TEST_URL="zookeeper://$HOST" run tooz.tests.test_coordination
# One test expects an empty trash folder but leaves a job in it.
"$PYTHON" -c "from kazoo.client import KazooClient
client = KazooClient('$HOST')
client.start()
client.delete('/taskflow', recursive=True)
client.stop()"
# The suite reads the address from this variable. Without it, the suite skips its tests if no server
# is running yet.
TAKSFLOW_TEST_URL="zookeeper://" TASKFLOW_TEST_ZOOKEEPER_PORT="${HOST##*:}" \
    run taskflow.tests.unit.persistence.test_zk_persistence taskflow.tests.unit.jobs.test_zk_job
