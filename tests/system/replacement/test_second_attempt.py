"""What an earlier attempt has left in a directory never outranks what ZooKeeper wrote later."""

import itertools
import shutil

import pytest
from hosts import KEEPRIGHT, LIMIT_S, ZOOKEEPER, Hosts

from harness.clients import connect
from harness.process import eventually

pytestmark = pytest.mark.namespaces


def take_steps(servers, steps):
    """Take steps such as "1K 2K 1Z" with a write after each, and return the names of the writes."""
    names = []
    for number, (sid, kind) in enumerate(steps.split()):
        servers.replace(int(sid), kind)
        names.append(f"{number}-{servers}")
        servers.write(names[-1])
    return names


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param("1K 1Z 2K 1K 3K", id="zookeeper-continues-its-epoch"),
        pytest.param("1K 2K 1Z 2Z 1K 3K 2K", id="newest-history-has-no-metadata"),
        pytest.param("1K 2K 1Z 2Z 3K 1K 2K", id="newest-history-has-stale-metadata"),
        pytest.param("1K 2K 2Z 3K 2K", id="one-server-never-returns"),
        pytest.param("1K 2K 2Z 2K 3K", id="last-step-is-repeated"),
        pytest.param("1K 2K 3K 1Z 2Z 1K 2K", id="rollback-is-abandoned"),
    ],
)
def test_stale_metadata(keepright, zookeeper, steps):
    servers = Hosts(keepright, zookeeper).started()
    servers.write("before")
    servers.check_written("before", *take_steps(servers, steps))


def test_empty_disk_that_zookeeper_has_filled_counts(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "KKK").started()
    names = take_steps(servers, "2Z 3Z")
    servers.stop(1)
    shutil.rmtree(servers.files(1))
    servers.started()
    names += take_steps(servers, "1Z 2K 1K 3K")
    servers.check_written(*names)


def test_disk_that_was_replaced_under_zookeeper_counts(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "KKK").started()
    names = take_steps(servers, "1Z 2Z 3Z")
    servers.stop(1)
    shutil.rmtree(servers.files(1))
    servers.started()
    names += take_steps(servers, "1K 2K 3K")
    servers.check_written(*names)


@pytest.mark.parametrize("first, second", ["KZ", "ZK"])
@pytest.mark.parametrize("is_restarted", [False, True], ids=["directly", "after-a-restart"])
def test_write_that_only_the_old_leader_has_logged(
    keepright, zookeeper, first, second, is_restarted
):
    """The other program discards the write, and the write does not return afterwards."""
    servers = Hosts(keepright, zookeeper, first * 3).started()
    servers.write("before")
    *followers, leader = servers.leader_last()
    session = connect(servers.host(leader), timeout=60)
    servers.network.cut(set(itertools.product([leader], followers)))
    session.create_async("/written/discarded")

    def is_logged():
        return any(b"discarded" in it.read_bytes() for it in servers.files(leader).glob("log.*"))

    eventually(is_logged, "the leader logs the write", LIMIT_S, 0.01)
    servers.kill(*servers.ids)
    servers.network.cut(set())
    for sid in followers:
        servers.start(sid, second)
    if is_restarted:
        servers.start(leader)
    servers.write("after")
    if is_restarted:
        servers.stop(leader)
    servers.start(leader, second)
    servers.check_written("before", "after")
    for sid in [followers[0], leader, followers[1]]:
        servers.replace(sid, first)
    servers.check_written("before", "after")


def test_zookeeper_has_sent_a_snapshot(keepright, zookeeper):
    """ZooKeeper keeps the older logs beside a snapshot that it receives, which leaves a gap."""
    java = ["-Dzookeeper.forceSnapshotSync=true"]
    servers = Hosts(keepright, zookeeper, java=java).started()
    servers.write("before")
    names = take_steps(servers, "1K 1Z 1K 2K 3K")
    # Without a write, a snapshot is named after the start of an epoch.
    servers.replace_all(ZOOKEEPER)
    servers.replace_all(KEEPRIGHT)
    servers.check_written("before", *names)
