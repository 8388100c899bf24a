"""Tests the operations of an existing client while servers are killed."""

import threading
import time

import pytest
from kazoo.exceptions import (
    BadVersionError,
    KazooException,
    NoAuthError,
    NodeExistsError,
    NoNodeError,
    NotEmptyError,
)
from kazoo.protocol.states import EventType
from kazoo.security import make_digest_acl

from harness.clients import close, connect, connected
from harness.ensemble import Ensemble
from harness.process import eventually

# The tests share an ensemble and a session, so that the failures hit servers with a history.
pytestmark = [pytest.mark.quick, pytest.mark.xdist_group("session")]


@pytest.fixture(scope="module")
def ensemble(keepright):
    with Ensemble(keepright).running() as ensemble:
        yield ensemble


@pytest.fixture(scope="module")
def client(ensemble):
    with connected(ensemble.hosts, timeout=10) as client:
        yield client


def test_create_read_update_delete(ensemble, client):
    assert client.create("/a", b"one") == "/a"
    with pytest.raises(NodeExistsError):
        client.create("/a", b"two")
    data, stat = client.get("/a")
    assert (data, stat.version, stat.dataLength) == (b"one", 0, 3)
    stat = client.set("/a", b"two", version=0)
    assert stat.version == 1 and stat.mzxid > stat.czxid
    with pytest.raises(BadVersionError):
        client.set("/a", b"three", version=0)
    client.create("/a/b", None)
    data, stat = client.get("/a/b")
    assert (data, stat.dataLength) == (None, 0), "null data is not empty data"
    with pytest.raises(NotEmptyError):
        client.delete("/a")
    children, stat = client.get_children("/a", include_data=True)
    assert children == ["b"] and (stat.numChildren, stat.cversion) == (1, 1)
    client.delete("/a/b")
    with pytest.raises(BadVersionError):
        client.delete("/a", version=7)
    client.delete("/a", version=1)
    assert client.exists("/a") is None
    with pytest.raises(NoNodeError):
        client.get("/a")


def test_every_server_reads_what_one_has_written(ensemble, client):
    client.create("/seen", b"by all")
    for sid in ensemble.ids:
        other = connect(ensemble.host(sid))
        other.sync("/seen")
        assert other.get("/seen")[0] == b"by all", sid
        close(other)


def test_watches_fire_once_and_in_order(ensemble, client):
    client.create("/watched", b"0")
    events = []
    client.get("/watched", watch=events.append)
    client.get_children("/watched", watch=events.append)
    client.exists("/watched/later", watch=events.append)
    client.set("/watched", b"1")
    client.set("/watched", b"2")
    client.create("/watched/later")
    eventually(lambda: len(events) == 3, "three events", 20)
    kinds = {(event.type, event.path) for event in events}
    assert kinds == {
        (EventType.CHANGED, "/watched"),
        (EventType.CHILD, "/watched"),
        (EventType.CREATED, "/watched/later"),
    }, events


def test_ephemerals_go_with_their_session_and_sequences_count(ensemble, client):
    client.create("/queue")
    other = connect(ensemble.hosts)
    first = other.create("/queue/n-", ephemeral=True, sequence=True)
    second = client.create("/queue/n-", sequence=True)
    assert (first, second) == ("/queue/n-0000000000", "/queue/n-0000000001")
    assert client.get(first)[1].ephemeralOwner == other.client_id[0]
    gone = threading.Event()
    assert client.exists(first, watch=lambda event: gone.set())
    close(other)
    assert gone.wait(10), "the ephemeral outlives its session"
    assert client.get_children("/queue") == ["n-0000000001"]


def test_a_transaction_happens_as_a_whole_or_not_at_all(ensemble, client):
    transaction = client.transaction()
    transaction.create("/t", b"")
    transaction.create("/t/u", b"")
    transaction.set_data("/t", b"x")
    transaction.check("/t", 1)
    results = transaction.commit()
    assert results[0:2] == ["/t", "/t/u"] and results[2].version == 1, results
    transaction = client.transaction()
    transaction.delete("/t/u")
    transaction.create("/t/v")
    transaction.check("/t", 99)
    results = transaction.commit()
    assert isinstance(results[2], BadVersionError), results
    assert client.get_children("/t") == ["u"]


def test_an_acl_rejects_other_clients(ensemble, client):
    owner = connect(ensemble.hosts)
    owner.add_auth("digest", "user:secret")
    owner.create("/private", b"mine", acl=[make_digest_acl("user", "secret", all=True)])
    assert owner.get("/private")[0] == b"mine"
    client.sync("/private")  # The two clients may use different servers.
    with pytest.raises(NoAuthError):
        client.get("/private")
    with pytest.raises(NoAuthError):
        client.set("/private", b"yours")
    client.add_auth("digest", "user:secret")
    assert client.get("/private")[0] == b"mine"
    acls, _ = client.get_acls("/private")
    assert acls[0].id.scheme == "digest" and acls[0].id.id.startswith("user:")
    close(owner)


def test_a_znode_of_1_mb_is_served_by_every_server(ensemble, client):
    # As in ZooKeeper, jute.maxbuffer limits the whole request.
    data = bytes(range(256)) * 4000
    client.create("/large", data)
    for sid in ensemble.ids:
        other = connect(ensemble.host(sid))
        other.sync("/large")
        assert other.get("/large")[0] == data, sid
        close(other)


class Writer:
    """Writes numbered znodes and records the acknowledged ones."""

    def __init__(self, hosts, root):
        self.client = connect(hosts)
        self.client.ensure_path(root)
        self.root = root
        self.acknowledged = []
        self.failed = 0
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        number = 0
        while not self.stopping.is_set():
            number += 1
            name = f"{number:08}"
            try:
                self.client.create(f"{self.root}/{name}", name.encode())
                self.acknowledged.append(name)
            except KazooException:
                # The write was not acknowledged, so it may or may not have been applied.
                self.failed += 1
                time.sleep(0.02)

    def wait_for_more(self, count=20):
        aim = len(self.acknowledged) + count
        eventually(lambda: len(self.acknowledged) >= aim, "writes resume", 60)

    def stop(self):
        self.stopping.set()
        self.thread.join(30)
        assert not self.thread.is_alive(), "the writer hangs"
        close(self.client)

    def check(self, ensemble):
        for sid in ensemble.ids:
            reader = connect(ensemble.host(sid))
            reader.sync(self.root)
            present = set(reader.get_children(self.root))
            missing = [name for name in self.acknowledged if name not in present]
            assert not missing, f"server {sid} lacks {len(missing)}, the first {missing[0]}"
            close(reader)
        print(f"  {len(self.acknowledged)} acknowledged writes, all there on every server")


def test_the_leader_is_killed_and_the_client_carries_on(ensemble, client):
    session = client.client_id
    client.create("/survivor", b"still mine", ephemeral=True)
    writer = Writer(ensemble.hosts, "/failover")
    leader = ensemble.leader()
    follower = next(sid for sid in ensemble.ids if sid != leader)
    survivor = Writer(ensemble.host(follower), "/unnoticed")
    states = []
    survivor.client.add_listener(states.append)
    writer.wait_for_more(100)
    ensemble.kill(leader)
    killed = time.monotonic()
    writer.wait_for_more()
    print(
        f"  server {leader} was the leader and was killed; writes resumed after {time.monotonic() - killed:.2f} s"
    )
    new_leader = ensemble.wait_serving()
    assert new_leader != leader
    survivor.wait_for_more()
    assert (states, survivor.failed) == ([], 0), "a client of a follower has noticed the election"
    survivor.stop()
    eventually(lambda: client.connected, "the client is back", 20)
    assert client.client_id == session, "the session was lost"
    assert client.retry(client.get, "/survivor")[0] == b"still mine"
    writer.wait_for_more()
    ensemble.start(leader)
    assert ensemble.wait_serving() == new_leader, "the old leader follows the new one"
    writer.stop()
    writer.check(ensemble)


def test_a_server_that_was_away_for_long_is_brought_back_by_a_snapshot(ensemble, client):
    # Write more transactions than the other servers retain in their logs (see snapCount).
    count = 6000
    away = next(sid for sid in ensemble.ids if ensemble.mode(sid) == "follower")
    ensemble.kill(away)
    eventually(lambda: client.connected, "the client is back", 20)
    client.retry(client.ensure_path, "/many")
    for start in range(0, count, 500):
        results = [
            client.create_async(f"/many/{i:05}", b"x" * 100) for i in range(start, start + 500)
        ]
        for result in results:
            result.get(timeout=30)
    ensemble.start(away)
    ensemble.wait_serving()
    # The transferred data must also survive a restart of this server.
    for _ in range(2):
        reader = connect(ensemble.host(away))
        reader.sync("/many")
        assert len(reader.get_children("/many")) == count
        assert reader.get("/many/05999")[0] == b"x" * 100
        close(reader)
        ensemble.kill(away)
        ensemble.start(away)
        ensemble.wait_serving()


def test_all_servers_are_killed_in_the_middle_of_writes(ensemble, client):
    client.retry(client.create, "/earlier", b"kept")
    writer = Writer(ensemble.hosts, "/outage")
    writer.wait_for_more(200)
    ensemble.kill(*ensemble.ids)
    time.sleep(0.5)
    ensemble.start_all()
    ensemble.wait_serving()
    writer.wait_for_more()
    writer.stop()
    writer.check(ensemble)
    eventually(lambda: client.connected, "the client is back", 20)
    assert client.retry(client.get, "/earlier")[0] == b"kept"
