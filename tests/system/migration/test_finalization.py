"""Tests that only a command ends a migration, and that sessions survive its last steps."""

import signal
import subprocess
import time

import pytest
from mixed import FINAL, KEEPRIGHT, ZOOKEEPER, Mixed

from harness.clients import close, connect, connected
from harness.process import eventually


class Migrated(Mixed):
    """Three keepright servers that have `zookeeperPeers` and a superuser."""

    def __init__(self, binary):
        super().__init__(binary, "3.9", 3)
        self.kinds = dict.fromkeys(self.ids, KEEPRIGHT)

    def try_to_finalize(self):
        command = [self.binary, "migrate", "finalize", self.hosts, "--auth", "-"]
        return subprocess.run(command, input="digest super:test", capture_output=True, text=True)

    def roll_back(self, sid):
        self.replace(sid, ZOOKEEPER)
        eventually(lambda: self.wait_serving() == sid, "ZooKeeper leads")


@pytest.fixture
def ensemble(keepright, cleanup):
    ensemble = Migrated(keepright)
    cleanup.callback(ensemble.stop_all)
    ensemble.start_all()
    ensemble.wait_serving()
    return ensemble


@pytest.fixture
def hold(ensemble, cleanup):
    """A function that opens a session, and returns its client and its later changes of state."""

    def hold(hosts):
        client, states = connect(hosts, timeout=40), []
        cleanup.callback(close, client)
        client.create("/lock", ephemeral=True, sequence=True)
        client.add_listener(states.append)
        return client, states

    return hold


def assert_resumed(client, states):
    eventually(lambda: client.connected, "the client reconnects")
    assert client.retry(client.exists, "/") and "LOST" not in states, states


def test_forgotten_key_leaves_the_rollback_possible(ensemble, hold):
    for sid in ensemble.ids:
        ensemble.replace(sid, FINAL)
        ensemble.wait_serving()
    holder = hold(ensemble.host(3))
    ensemble.roll_back(3)
    assert_resumed(*holder)
    assert "runs ZooKeeper" in ensemble.try_to_finalize().stderr


def test_finalization_fences_zookeeper(ensemble, hold):
    holders = [hold(ensemble.hosts)]
    ensemble.try_to_finalize().check_returncode()
    holders.append(hold(ensemble.hosts))
    ensemble.replace(3, ZOOKEEPER)
    for sid in (1, 2):
        eventually(lambda: "but the migration is final" in ensemble.log(sid), "the fence is logged")
    # In this election, ZooKeeper would be the best candidate.
    ensemble.replace(1, KEEPRIGHT)
    eventually(lambda: ensemble.mode(1) and ensemble.mode(2), "the keepright servers serve")
    for holder in holders:
        assert_resumed(*holder)
    assert ensemble.mode(3) is None
    ensemble.replace(3, FINAL)
    ensemble.wait_serving()


def test_quiet_client_survives_the_last_step(ensemble, hold):
    client, states = hold(ensemble.host(1))
    ensemble.roll_back(1)
    assert_resumed(client, states)
    assert client.last_zxid % 2**32 == 0, "the client has seen the start of ZooKeeper's epoch"
    ensemble.replace(1, KEEPRIGHT)
    ensemble.wait_serving()
    assert_resumed(client, states)


def test_pause_of_the_leader_closes_no_other_connection(ensemble, hold):
    leader = ensemble.wait_serving()
    holders = [hold(ensemble.host(sid)) for sid in ensemble.ids if sid != leader]
    ensemble.processes[leader].send_signal(signal.SIGSTOP)
    time.sleep(2)
    ensemble.processes[leader].send_signal(signal.SIGCONT)
    for client, states in holders:
        client.set("/", b"")
        assert states == []


def test_rollback_after_the_end_of_a_session_with_many_ephemerals(ensemble):
    with connected(ensemble.hosts) as client:
        # Together, the paths are longer than any log record that ZooKeeper accepts.
        for number in range(300):
            client.create(f"/{number:010000}", ephemeral=True)
    ensemble.roll_back(3)
    with connected(ensemble.host(3)) as client:
        assert client.get_children("/") == ["zookeeper"]
