"""Each program counts quorums among the members that the other one has left."""

from pathlib import Path

import pytest
from hosts import KEEPRIGHT, LIMIT_S, ZOOKEEPER, Hosts
from load import Load

from harness.clients import connected
from harness.network import PORT
from harness.process import eventually

pytestmark = pytest.mark.namespaces
DYNAMIC = ["reconfigEnabled=true", "skipACL=yes", "standaloneEnabled=false"]


def member_lines(text):
    return sorted(line.split(";")[0] for line in text.split() if line.startswith("server."))


def reconfigure(servers, voters):
    """Make all other servers observers, and wait until each server has stored the list."""
    servers.voters = voters
    lines = [servers.member(sid) for sid in servers.ids]

    def is_stored(sid):
        _, _, rest = servers.config(sid).read_text().partition("dynamicConfigFile=")
        return rest and member_lines(Path(rest.split()[0]).read_text()) == lines

    with connected(servers.host(servers.leader())) as session:
        # A change of the leader can close the connection before the response.
        session.reconfig_async(None, None, ",".join(f"{it};{PORT}" for it in lines), -1)
        eventually(lambda: all(map(is_stored, servers.ids)), "the list is stored", LIMIT_S)
    servers.wait_serving()


def check_members(servers):
    for sid in servers.ids:
        assert (servers.mode(sid) != "observer") == (sid in servers.voters)
        with connected(servers.host(sid)) as session:
            shown = session.get("/zookeeper/config")[0].decode()
        assert member_lines(shown) == [servers.member(it) for it in servers.ids]


@pytest.mark.parametrize("release", ["3.5", "3.9"])
def test_each_program_reconfigures_in_turn(keepright, zookeeper):
    """In each order, the previous voters would have a quorum at another step than the new ones."""
    servers = Hosts(keepright, zookeeper, "ZZZZZ", DYNAMIC).started()
    load = Load(servers)
    for voters, order, kind in [
        ([3, 4, 5], [1, 2, 3, 4, 5], KEEPRIGHT),
        ([1, 2, 3, 4, 5], [5, 4, 3, 2, 1], ZOOKEEPER),
        ([1, 2, 3], [5, 4, 3, 2, 1], KEEPRIGHT),
    ]:
        reconfigure(servers, voters)
        load.replace(order, kind)
        check_members(servers)
    load.check()


def test_files_that_were_edited_after_a_rollback(keepright, zookeeper):
    """keepright has stored three voters in the data, and ZooKeeper then runs with five."""
    servers = Hosts(keepright, zookeeper, "KKKKK", DYNAMIC)
    originals = {sid: servers.config(sid).read_text() for sid in servers.ids}
    reconfigure(servers.started(), [1, 2, 3])
    servers.stop(*servers.ids)
    servers.voters = servers.ids
    for sid, text in originals.items():
        servers.config(sid).write_text(text)
        servers.start(sid, ZOOKEEPER)
    servers.wait_serving()
    load = Load(servers)
    load.replace(servers.ids, KEEPRIGHT)
    check_members(servers)
    load.check()
