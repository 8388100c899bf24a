"""Tests servers whose disks were wiped, used standalone or swapped, or lack a file.

No acknowledged write may be lost silently, and no two servers may differ
(spec/extensions/lineage.md).
"""

import glob
import os
import shutil
import subprocess
import time

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from harness.clients import close, connect
from harness.ensemble import Ensemble
from harness.process import eventually

pytestmark = pytest.mark.quick


class Disks(Ensemble):
    """An ensemble whose servers can be stopped individually and started standalone."""

    def __init__(self, binary, count=3, **options):
        super().__init__(binary, count, **options)
        self.alone = set()

    def start(self, sid):
        all_members, self.ids = self.ids, [] if sid in self.alone else self.ids
        try:
            super().start(sid)
        finally:
            self.ids = all_members

    def version_2(self, sid):
        return os.path.join(self.home(sid), "version-2")

    def write(self, sid, prefix, count):
        """Create znodes through one server."""
        client = connect(self.host(sid))
        for number in range(count):
            client.create(f"/{prefix}-{number:03}")
        close(client)

    def names(self, sid):
        """Return the znodes that a server lists, or None if it does not serve clients."""
        client = KazooClient(hosts=self.host(sid), timeout=4)
        try:
            client.start(timeout=3)
            client.sync("/")
            return sorted(name for name in client.get_children("/") if "-" in name)
        except (KazooTimeoutError, KazooException):
            return None
        finally:
            close(client)


@pytest.fixture
def disks(keepright, cleanup):
    """A function that creates an ensemble without starting it."""

    def create(**options):
        servers = Disks(keepright, **options)
        cleanup.callback(servers.stop_all)
        return servers

    return create


def of(*parts):
    return sorted(f"{prefix}-{number:03}" for prefix, count in parts for number in range(count))


@pytest.mark.parametrize("has_election", [False, True])
def test_a_server_that_ran_standalone_is_rejected_until_its_data_is_reset(disks, has_election):
    servers = disks()
    servers.start_all()
    servers.wait_serving()
    servers.write(2, "before", 5)
    servers.stop(1)
    if has_election:
        servers.stop(2, 3)
        servers.start(2)
        servers.start(3)
    servers.alone.add(1)
    servers.start(1)
    eventually(lambda: "lists no other voter" in servers.log(1), "server 1 refuses to start")
    assert servers.processes.pop(1).wait(30) == 1
    config = os.path.join(servers.home(1), "zoo.cfg")
    subprocess.run([servers.binary, "restore", "--config", config, "--yes"], check=True)
    servers.start(1)
    eventually(lambda: servers.mode(1) == "standalone", "server 1 serves alone")
    servers.write(1, "alone", 7)
    servers.stop(1)
    servers.alone.clear()
    servers.wait_serving()
    servers.write(2, "together", 9)
    servers.start(1)
    eventually(lambda: "have diverged" in servers.log(1), "server 1 logs the reason")
    received = lambda: any("have diverged" in servers.log(sid) for sid in (2, 3))
    eventually(received, "the other servers log the rejection too")
    assert "Alarm diverged" in servers.word(1, "quor"), servers.word(1, "quor")
    eventually(lambda: None not in (servers.mode(2), servers.mode(3)), "the others serve")
    expected = of(("before", 5), ("together", 9))
    assert [servers.names(sid) for sid in (2, 3)] == [expected] * 2
    assert servers.names(1) is None, "server 1 must not serve clients"
    # The result is the same when all servers start together.
    servers.stop(1, 2, 3)
    servers.start_all()
    eventually(lambda: None not in (servers.mode(2), servers.mode(3)), "the others serve")
    assert servers.names(2) == expected and servers.names(1) is None
    # The operator chooses which history to keep.
    servers.stop(1)
    output = subprocess.run(
        [servers.binary, "reset-data", servers.home(1)], check=True, capture_output=True, text=True
    )
    assert "version-2.aside-2" in output.stdout, output.stdout
    servers.start(1)
    servers.wait_serving()
    assert servers.names(1) == expected
    assert set(servers.stop_all()) == {0}


def test_a_standalone_server_with_data_grows_into_an_ensemble(disks):
    servers = disks()
    servers.alone.add(1)
    servers.start(1)
    eventually(lambda: servers.mode(1) == "standalone", "server 1 serves alone")
    servers.write(1, "old", 8)
    servers.stop(1)
    servers.alone.clear()
    servers.start_all()
    servers.wait_serving()
    assert [servers.names(sid) for sid in servers.ids] == [of(("old", 8))] * 3
    assert set(servers.stop_all()) == {0}


def test_a_wiped_voter_counts_toward_a_quorum_only_after_it_has_caught_up(disks):
    servers = disks()
    servers.start_all()
    servers.wait_serving()
    servers.write(1, "first", 3)
    servers.stop(3)
    eventually(lambda: servers.leader() and servers.mode(1), "a leader")
    servers.write(1, "second", 5)
    servers.stop(1, 2)
    shutil.rmtree(servers.version_2(2))
    servers.start(2)
    servers.start(3)
    time.sleep(5)
    assert (servers.mode(2), servers.mode(3)) == (None, None), "one is empty and one is behind"
    assert "disk_empty" in servers.word(2, "quor"), servers.word(2, "quor")
    servers.start(1)
    servers.wait_serving()
    expected = of(("first", 3), ("second", 5))
    assert [servers.names(sid) for sid in servers.ids] == [expected] * 3
    # The server soon counts toward a quorum even without writes, so another server may stop.
    eventually(
        lambda: "disk_empty" not in servers.word(2, "quor"), "server 2 counts toward a quorum"
    )
    servers.kill(3)
    eventually(lambda: servers.leader() and servers.names(2) == expected, "two are a quorum")
    servers.write(2, "third", 2)
    assert servers.names(1) == of(("first", 3), ("second", 5), ("third", 2))
    assert set(servers.stop_all()) == {0}


def test_without_autocreate_an_empty_server_needs_an_initialize_file(disks):
    servers = disks(lines=["db.autocreate=false"])
    servers.start_all()
    time.sleep(4)
    assert [servers.mode(sid) for sid in servers.ids] == [None] * 3
    assert "initialize" in servers.log(1)
    servers.stop(1, 2, 3)
    for sid in servers.ids:
        with open(os.path.join(servers.home(sid), "initialize"), "w"):
            pass
    servers.start_all()
    servers.wait_serving()
    assert not os.path.exists(os.path.join(servers.home(1), "initialize"))
    servers.write(1, "a", 2)
    assert set(servers.stop_all()) == {0}


def test_a_server_with_a_foreign_directory_changes_nothing(disks):
    servers = disks(count=4)
    servers.alone.add(4)
    servers.start(4)
    eventually(lambda: servers.mode(4) == "standalone", "server 4 serves alone")
    servers.write(4, "foreign", 6)
    servers.stop(4)
    for name in ("acceptedEpoch", "currentEpoch"):
        with open(os.path.join(servers.version_2(4), name), "w") as file:
            file.write("9\n")
    servers.alone.clear()
    all_members, servers.ids = servers.ids, range(1, 4)
    for sid in servers.ids:
        servers.start(sid)
    servers.wait_serving()
    servers.write(1, "ours", 4)
    leader = servers.leader()
    servers.ids = all_members
    servers.start(4)
    time.sleep(5)
    assert servers.leader() == leader, "the leader has changed"
    servers.write(2, "later", 4)
    expected = of(("ours", 4), ("later", 4))
    assert [servers.names(sid) for sid in (1, 2, 3)] == [expected] * 3
    assert servers.names(4) in (None, expected)
    # Restart the members while the foreign server keeps running.
    servers.kill(1, 2, 3)
    servers.ids = range(1, 4)
    for sid in servers.ids:
        servers.start(sid)
    eventually(lambda: all(servers.mode(sid) for sid in (1, 2, 3)), "the members serve")
    assert [servers.names(sid) for sid in (1, 2, 3)] == [expected] * 3
    assert set(servers.stop_all()) == {0}


@pytest.mark.parametrize("missing", [0, 1])
def test_a_missing_log_file_is_detected(disks, missing):
    servers = disks(count=1)
    servers.alone.add(1)
    for epoch in (1, 2, 3):
        servers.start(1)
        eventually(lambda: servers.mode(1) == "standalone", "server 1 serves")
        servers.write(1, f"e{epoch}", 3)
        servers.stop(1)
    logs = sorted(
        glob.glob(os.path.join(servers.version_2(1), "log.*")),
        key=lambda path: int(path.rsplit(".", 1)[1], 16),
    )
    assert len(logs) == 3, logs
    os.unlink(logs[missing])
    servers.start(1)
    assert servers.processes.pop(1).wait(15) == 1, f"the server started without log {missing}"
    assert "transactions are missing" in servers.log(1) or "is missing" in servers.log(1), (
        servers.log(1)[-500:]
    )
    fsck = subprocess.run([servers.binary, "fsck", servers.home(1)], capture_output=True, text=True)
    assert fsck.returncode == 1 and "CANNOT START" in fsck.stdout, fsck.stdout
