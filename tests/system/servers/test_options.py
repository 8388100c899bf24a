"""Tests options that change which clients a server accepts."""

import pytest
from kazoo.client import KazooState
from kazoo.exceptions import EphemeralOnLocalSessionError
from kazoo.handlers.threading import KazooTimeoutError

from harness.clients import close, connect
from harness.process import eventually


def in_order(hosts, **options):
    """Connect to the first of the hosts that accepts the client."""
    return connect(hosts, randomize_hosts=False, **options)


def metric(servers, sid, name):
    return int(servers.metrics(sid)[f"zk_{name}"])


@pytest.mark.settings("leaderServes=no")
def test_a_leader_that_must_not_serve_sends_clients_to_the_others(servers):
    leader = servers.leader()
    others = [sid for sid in servers.ids if sid != leader]
    with pytest.raises(KazooTimeoutError):
        connect(servers.host(leader), wait=3)

    # The client tries the leader first.
    client = in_order(",".join(servers.host(sid) for sid in [leader, *others]))
    client.create("/e", b"mine", ephemeral=True)
    assert metric(servers, leader, "num_alive_connections") <= 1, "the question itself"
    session = client.client_id
    # A former follower now leads, so it disconnects its clients.
    servers.kill(leader)
    new_leader = servers.wait_serving()
    last = next(sid for sid in others if sid != new_leader)
    eventually(
        lambda: client.connected and metric(servers, last, "ephemerals_count") == 1,
        "the client is back",
    )
    assert client.retry(client.get, "/e")[0] == b"mine"
    assert client.client_id == session, "the session was lost"
    servers.start(leader)
    assert servers.wait_serving() == new_leader
    late = in_order(servers.host(leader))
    assert late.get("/e")[0] == b"mine", "as a follower it serves"
    close(late, client)


@pytest.mark.settings("localSessionsEnabled=true")
def test_a_local_session_is_known_to_its_server_alone_and_ends_with_it(servers):
    home, other = [sid for sid in servers.ids if sid != servers.leader()]
    client = in_order(servers.host(home))
    client.create("/a", b"written")
    assert metric(servers, home, "local_sessions") == 1
    assert metric(servers, other, "local_sessions") == 0
    assert {metric(servers, sid, "global_sessions") for sid in servers.ids} == {0}
    with pytest.raises(EphemeralOnLocalSessionError):
        client.create("/e", ephemeral=True)
    assert client.create("/a/n-", sequence=True) == "/a/n-0000000000"
    # Only the original server resumes the session. Two clients that share it may repeatedly
    # displace each other.
    session = client.client_id
    back = in_order(servers.host(home), client_id=session)
    assert back.client_id == session and back.retry(back.get, "/a")[0] == b"written"
    moved = in_order(servers.host(other), client_id=session)
    eventually(lambda: moved.client_id != session, "a session of its own")
    close(moved, back, client)
    eventually(lambda: metric(servers, home, "local_sessions") == 0, "nothing is left")

    lasting = in_order(servers.hosts)
    session = lasting.client_id
    states = []
    lasting.add_listener(states.append)
    servers.kill(
        next(sid for sid in servers.processes if metric(servers, sid, "local_sessions") == 1)
    )
    eventually(lambda: KazooState.LOST in states, "the session is over")
    eventually(lambda: lasting.connected and lasting.client_id != session, "another session")
    close(lasting)


@pytest.mark.settings("localSessionsEnabled=true", "localSessionsUpgradingEnabled=true")
def test_a_local_session_that_makes_an_ephemeral_is_one_of_the_ensemble(servers):
    for home in servers.ids:
        others = [sid for sid in servers.ids if sid != home]
        client = in_order(",".join(servers.host(sid) for sid in [home, *others]))
        assert metric(servers, home, "global_sessions") == 0
        transaction = client.transaction()
        transaction.create("/p")
        transaction.create("/p/e", b"mine", ephemeral=True)
        assert transaction.commit() == ["/p", "/p/e"]
        assert client.get("/p/e")[1].ephemeralOwner == client.client_id[0]
        assert metric(servers, home, "global_sessions") == 1
        assert metric(servers, home, "local_sessions") == 0
        session = client.client_id
        servers.kill(home)
        servers.wait_serving()
        eventually(lambda: client.connected, "the client is back")
        assert client.retry(client.get, "/p/e")[0] == b"mine"
        assert client.client_id == session, "the session was lost"
        client.retry(client.create, "/f", ephemeral=True)
        close(client)
        servers.start(home)
        servers.wait_serving()
        witness = in_order(servers.host(home))
        witness.sync("/")
        assert witness.exists("/p/e") is None and witness.exists("/f") is None
        witness.delete("/p")
        close(witness)
