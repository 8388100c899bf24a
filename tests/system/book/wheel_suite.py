"""Tests each method of the wheel's fixture with kazoo. test_examples.py runs this file."""

import queue
import time

import keepright
import pytest
from kazoo.client import KazooClient, KazooState

TIMEOUT_SECONDS = 30


@pytest.fixture
def client(zookeeper):
    client = KazooClient(zookeeper.connect_string, timeout=TIMEOUT_SECONDS)
    client.start()
    client.states = queue.Queue()
    client.add_listener(client.states.put)
    yield client
    client.stop()
    client.close()


def next_states(client, count):
    return [client.states.get(timeout=TIMEOUT_SECONDS) for _ in range(count)]


def roles(zookeeper):
    return {server["id"]: server["role"] for server in zookeeper.status()["servers"]}


def test_the_client_learns_that_its_session_has_expired(zookeeper, client):
    client.create("/mine", ephemeral=True)
    zookeeper.expire_session(client.client_id)
    assert next_states(client, 3) == [KazooState.SUSPENDED, KazooState.LOST, KazooState.CONNECTED]
    assert client.exists("/mine") is None


def test_the_session_survives_the_faults_of_its_connection(zookeeper, client):
    session = client.client_id[0]
    zookeeper.drop_connection(session)
    assert next_states(client, 2) == [KazooState.SUSPENDED, KazooState.CONNECTED]
    zookeeper.block_session(session)
    assert next_states(client, 1) == [KazooState.SUSPENDED]
    zookeeper.unblock_session(session)
    assert next_states(client, 1) == [KazooState.CONNECTED]
    assert client.client_id[0] == session


def test_responses_are_delayed(zookeeper, client):
    zookeeper.delay_responses(0.3, client.client_id[0])
    start = time.monotonic()
    client.exists("/")
    assert time.monotonic() - start >= 0.3


def test_the_lock_of_kazoo_survives_a_lost_response(zookeeper, client):
    client.create("/lock")
    zookeeper.drop_response(client.client_id, "/lock")
    assert client.Lock("/lock").acquire(timeout=TIMEOUT_SECONDS)
    assert zookeeper.status()["pending_drops"] == 0
    assert len(client.get_children("/lock")) == 1


@pytest.mark.parametrize(
    "fault, repair",
    [
        ("kill", "restart"),
        ("stop_server", "start_server"),
        ("pause", "resume"),
        ("partition", "heal"),
    ],
)
def test_the_leader_is_replaced_and_rejoins(zookeeper, fault, repair):
    first = zookeeper.leader()
    getattr(zookeeper, fault)(first)
    assert zookeeper.leader() != first
    getattr(zookeeper, repair)(*([] if repair == "heal" else [first]))
    zookeeper.leader()
    assert sorted(roles(zookeeper).values()) == ["follower", "follower", "leader"]


@pytest.mark.zookeeper(servers=1)
def test_errors_name_their_cause(zookeeper, capfd):
    with pytest.raises(keepright.EnsembleError, match="there is no server 2"):
        zookeeper.kill(2)
    with pytest.raises(keepright.EnsembleError, match="exited with code 1"):
        keepright.Ensemble(settings={"tickTime": "soon"})
    assert "tickTime" in capfd.readouterr().err
