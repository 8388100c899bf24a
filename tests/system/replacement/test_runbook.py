"""Follows the book to keepright, back to ZooKeeper and to keepright again, while clients write."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import runbook
from hosts import KEEPRIGHT, LIMIT_S, ZOOKEEPER, Hosts
from load import Load

from apps.test_clickhouse import Replica
from harness import packages
from harness.process import eventually

# This is ZooKeeper's default.
WHITELIST = "4lw.commands.whitelist=srvr"


@pytest.mark.quick
def test_the_procedures_include_all_commands():
    assert set(runbook.sections()) == {runbook.FUNCTIONS}.union(*runbook.PROCEDURES.values())


@pytest.mark.namespaces
def test_under_kazoo_and_curator(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, lines=[WHITELIST]).started()
    load = Load(servers, curator=True)
    for kind in [KEEPRIGHT, ZOOKEEPER, KEEPRIGHT]:
        runbook.follow(servers, kind, load.wait_for_progress)
    load.check()


@pytest.mark.namespaces
@pytest.mark.parametrize("release", ["3.4"])
def test_from_the_oldest_release(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper).started()
    load = Load(servers)
    runbook.follow(servers, KEEPRIGHT, load.wait_for_progress)
    load.check()


@pytest.fixture
def clickhouse():
    packages.debian("clickhouse")


@pytest.mark.namespaces
@pytest.mark.usefixtures("clickhouse")
def test_under_clickhouse(keepright, zookeeper):
    """ClickHouse deduplicates retried inserts through znodes, so each row must exist once."""
    servers = Hosts(keepright, zookeeper).started()
    replicas = [Replica(servers, name) for name in "ab"]
    engine = "ReplicatedMergeTree('/tables/t', '{replica}') ORDER BY n"
    for replica in replicas:
        replica.insist(f"CREATE TABLE IF NOT EXISTS t (n UInt64) ENGINE = {engine}")
    rows = []
    is_done = threading.Event()

    def insert():
        while not is_done.wait(0.2):
            replicas[len(rows) % 2].insist(f"INSERT INTO t VALUES ({len(rows)})")
            rows.append(len(rows))

    def wait_for_inserts():
        goal = len(rows) + 6
        eventually(lambda: len(rows) >= goal, "both replicas accept inserts", LIMIT_S)

    inserter = ThreadPoolExecutor().submit(insert)
    wait_for_inserts()
    for kind in [KEEPRIGHT, ZOOKEEPER, KEEPRIGHT]:
        runbook.follow(servers, kind, wait_for_inserts)
    is_done.set()
    inserter.result()
    for replica in replicas:
        replica.expect("SELECT n FROM t ORDER BY n", "\n".join(map(str, rows)))
        replica.expect("SELECT is_readonly, active_replicas FROM system.replicas", "0\t2")
    print(f"both replicas have {len(rows)} rows, each once")


@pytest.mark.namespaces
@pytest.mark.parametrize("lines", [[], [WHITELIST]], ids=["all-commands", "only-srvr"])
def test_a_waiting_server_explains_what_it_waits_for(keepright, zookeeper, lines):
    servers = Hosts(keepright, zookeeper, lines=lines).started()
    servers.write("before")
    servers.replace(1, KEEPRIGHT)
    phrase = "a quorum of keepright servers"
    eventually(lambda: f"waiting for {phrase}" in servers.log(1), "the log explains", LIMIT_S)
    status = servers.status()
    print(status.stdout)
    assert status.returncode == 1 and "ZooKeeper" in status.stdout and phrase in status.stdout
