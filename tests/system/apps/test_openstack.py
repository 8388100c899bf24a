"""Runs OpenStack's tooz and taskflow while the leader is killed."""

from pathlib import Path

import pytest

from harness import packages
from harness.clients import PYTEST, SUITE_SETTINGS, connected, run_session, run_suite
from harness.process import run


@pytest.mark.settings(*SUITE_SETTINGS)
def test_their_suites(servers):
    command = [packages.python("openstack") / "python", *PYTEST, "--pyargs"]

    def suites(_, host):
        run(*command, "tooz.tests.test_coordination", env={"TOOZ_TEST_URL": f"zookeeper://{host}"})
        # One test expects an empty trash folder but leaves a job in it.
        with connected(host) as client:
            client.delete("/taskflow", recursive=True)
        # Without the first variable, the suite skips its tests if no server is running yet.
        variables = {
            "TAKSFLOW_TEST_URL": "zookeeper://",
            "TASKFLOW_TEST_ZOOKEEPER_PORT": host.rpartition(":")[2],
        }
        modules = ["persistence.test_zk_persistence", "jobs.test_zk_job"]
        run(*command, *(f"taskflow.tests.unit.{module}" for module in modules), env=variables)

    run_suite(servers, suites)


def test_jobs_complete_and_a_lock_stays_held(servers):
    program = Path(__file__).with_name("openstack_jobs.py")
    run_session(servers, packages.python("openstack") / "python", program)
