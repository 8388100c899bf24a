"""ZooKeeper reads what keepright has written."""

import struct

import pytest
from hosts import KEEPRIGHT, LIMIT_S, RELEASES, ZOOKEEPER, Hosts, read_tree
from kazoo.protocol.serialization import Create2
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl

from harness.clients import connect, connected
from harness.process import eventually

pytestmark = pytest.mark.namespaces
SETTINGS = ["extendedTypesEnabled=true", "znode.container.checkIntervalMs=500"]


class CreateContainer(Create2):
    type = 19


class CreateTtl(Create2):
    type = 21

    def serialize(self):
        return super().serialize() + struct.pack(">q", 3_600_000)


def write_as_a_client_of_3_4(session):
    session.create("/app/plain", b"a", makepath=True)
    session.set("/app/plain", b"b" * 900_000)
    session.set_acls("/app/plain", [*OPEN_ACL_UNSAFE, make_digest_acl("user", "word", all=True)])
    session.delete(session.create("/app/deleted-", sequence=True))
    session.create("/app/ephemeral", ephemeral=True)
    # The second multi fails.
    for version in [1, 7]:
        multi = session.transaction()
        multi.create("/app/multi-", sequence=True)
        multi.check("/app/plain", version)
        multi.set_data("/app", b"c")
        multi.commit()


def write_as_a_client_of_3_5(session):
    session.create("/app/with-stat", include_data=True)
    for request in [
        CreateContainer("/app/container", b"", OPEN_ACL_UNSAFE, 4),
        CreateContainer("/app/emptied", b"", OPEN_ACL_UNSAFE, 4),
        CreateTtl("/app/ttl", b"", OPEN_ACL_UNSAFE, 5),
    ]:
        result = session.handler.async_result()
        session._call(request, result)
        result.get(timeout=LIMIT_S)
    session.create("/app/container/child")
    session.delete(session.create("/app/emptied/child"))
    eventually(lambda: not session.exists("/app/emptied"), "the container is deleted", LIMIT_S)


@pytest.mark.parametrize("source", ["log", "snapshot"])
@pytest.mark.parametrize("release", RELEASES)
def test_each_kind_of_write_survives(keepright, zookeeper, release, source):
    lines = SETTINGS + (["snapCount=100"] if source == "snapshot" else [])
    servers = Hosts(keepright, zookeeper, "KKK", lines).started()
    with connected(servers.hosts) as session:
        write_as_a_client_of_3_4(session)
        if release != "3.4":
            write_as_a_client_of_3_5(session)
    with connected(servers.hosts) as session:
        for _ in range(300):
            session.set("/", b"")
    expected = read_tree(servers.hosts, "/app")
    assert any(servers.files(2).glob("snapshot.1*")) == (source == "snapshot")
    servers.replace_all(ZOOKEEPER)
    for sid in servers.ids:
        assert read_tree(servers.host(sid), "/app") == expected


@pytest.mark.parametrize("release", ["3.4"])
def test_3_4_rejects_a_log_with_later_features(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "KKK", SETTINGS).started()
    with connected(servers.host(1)) as session:
        session.create("/app")
        write_as_a_client_of_3_5(session)
    servers.stop(1)
    servers.start(1, ZOOKEEPER)
    assert servers.processes[1].wait(LIMIT_S) == 1 and "Unsupported Txn" in servers.log(1)
    servers.start(1, KEEPRIGHT)
    servers.wait_healthy()


def test_end_of_a_session_with_many_ephemerals(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "KK").started()
    servers.write("kept")
    with connected(servers.hosts) as session:
        # Together, the paths are longer than any log record that ZooKeeper accepts.
        for number in range(300):
            session.create(f"/written/{number:010000}", ephemeral=True)
    servers.replace_all(ZOOKEEPER)
    servers.check_written("kept")


def test_only_the_sessions_that_keepright_has_opened_end(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper).started()
    states = {}
    sessions = {}
    for name, kind in [("first", KEEPRIGHT), ("ends", ZOOKEEPER), ("second", KEEPRIGHT)]:
        retry = {"max_tries": -1, "max_delay": 0.5}
        sessions[name] = connect(servers.hosts, timeout=20, connection_retry=retry)
        sessions[name].create(f"/written/{name}", ephemeral=True, makepath=True)
        sessions[name].add_listener(states.setdefault(name, []).append)
        servers.replace_all(kind)
        eventually(lambda: all(it.connected for it in sessions.values()), "all reconnect", LIMIT_S)
    assert [name for name, seen in states.items() if "LOST" in seen] == ["ends"]
    eventually(lambda: not sessions["first"].exists("/written/ends"), "it expires", LIMIT_S)
    servers.check_written("first", "second")
