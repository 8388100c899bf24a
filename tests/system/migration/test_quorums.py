"""Reconfigurations and failed elections in a mixed ensemble."""

import signal
import time
from pathlib import Path

import pytest
from hosts import Hosts, cheap_zookeeper
from mixed import KEEPRIGHT, ZOOKEEPER

from harness.clients import connected
from harness.process import eventually, run

pytestmark = pytest.mark.namespaces
SETTINGS = ["zookeeperPeers=true", "4lw.commands.whitelist=*"]
DYNAMIC = [*SETTINGS, "reconfigEnabled=true", "skipACL=yes", "standaloneEnabled=false"]


@pytest.fixture(params=["3.5", "3.9"])
def zookeeper(request):
    return cheap_zookeeper(request.param)


def drop(rule=None):
    """Make the router drop the packets that match this rule of nftables, or none."""
    chain = "type filter hook forward priority 0;" + (f" {rule} drop;" if rule else "")
    run("nft", "-f", "-", input=f"flush ruleset\ntable ip test {{ chain loss {{ {chain} }}; }}\n")


def reconfigure(servers, sid, voters, observers=()):
    """Send a new list to the server `sid`, and wait until each running member has stored it."""
    lines = [servers.member(it, it in voters) for it in [*voters, *observers]]
    expected = sorted(line.split(";")[0] for line in lines)

    def stored(sid):
        path = servers.config(sid).read_text().split("dynamicConfigFile=")[1].split()[0]
        return sorted(line.split(";")[0] for line in Path(path).read_text().split())

    running = {*voters, *observers} & set(servers.processes)
    with connected(servers.host(sid)) as session:
        # A change of the leader can close the connection before the response.
        session.reconfig_async(None, None, ",".join(lines), -1)
        eventually(lambda: all(stored(it) == expected for it in running), "the list is stored", 60)


def unlist(servers, joiners):
    """Remove these servers from the files of all others."""
    prefixes = tuple(f"server.{it}=" for it in joiners)
    for sid in set(servers.ids) - set(joiners):
        lines = servers.config(sid).read_text().splitlines(keepends=True)
        servers.config(sid).write_text("".join(it for it in lines if not it.startswith(prefixes)))


def write(servers, sid, path):
    with connected(servers.host(sid)) as session:
        session.create(path)


def check_written(servers, *paths):
    for sid in servers.processes:
        with connected(servers.host(sid)) as session:
            session.sync("/")
            assert all(map(session.exists, paths)), f"server {sid} lacks one of {paths}"


def test_two_of_five_voters_do_not_serve_after_a_reconfiguration(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "KKZKK", DYNAMIC)
    unlist(servers, [4, 5])
    original = {sid: servers.config(sid).read_text() for sid in [1, 2]}
    for sid in [3, 1, 2]:
        servers.start(sid)
    servers.wait_serving()
    reconfigure(servers, 1, servers.ids)
    write(servers, 2, "/before")

    def check_no_quorum():
        eventually(lambda: not any(map(servers.mode, [1, 2])), "they stop serving", 60)
        for _ in range(10):
            time.sleep(0.5)
            assert not any(map(servers.mode, [1, 2])), "two of five voters serve"

    servers.kill(3)
    check_no_quorum()
    # The log has the list even if a script generates the old files at each start.
    servers.kill(1, 2)
    for sid, text in original.items():
        servers.config(sid).write_text(text)
        servers.start(sid)
    check_no_quorum()
    servers.started()
    write(servers, 5, "/after")
    check_written(servers, "/before", "/after")


def test_rollback_after_the_leader_was_removed(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "KKZK", DYNAMIC, observers=[4]).started()
    reconfigure(servers, 4, [1, 2, 4])
    eventually(lambda: servers.leader() in (1, 2, 4), "keepright leads", 60)
    servers.kill(3)
    servers.wait_serving()
    write(servers, 4, "/before")
    # The servers 1 and 4 are a quorum only of the new list.
    servers.stop(2)
    servers.replace(1, ZOOKEEPER)
    assert servers.wait_serving() == 1
    servers.start(2)
    servers.wait_serving()
    reconfigure(servers, 1, [1, 4], observers=[2])
    eventually(lambda: servers.mode(2) == "observer", "server 2 observes", 60)
    servers.replace(1, KEEPRIGHT)
    servers.wait_serving()
    write(servers, 2, "/after")
    check_written(servers, "/before", "/after")


@pytest.mark.parametrize(
    "kinds, observers, proposed",
    [("KKZZZ", [], [2, 3, 4, 5]), ("ZZZKZ", [4], [1, 2, 3, 4, 5])],
    ids=["keepright-leads", "keepright-observes"],
)
def test_member_with_an_abandoned_list_rejoins(keepright, zookeeper, kinds, observers, proposed):
    """The member needs the servers that the list would have added, and first misses them."""
    servers = Hosts(keepright, zookeeper, kinds, DYNAMIC, observers)
    joiners = {4, 5} - set(observers)
    unlist(servers, joiners)
    for sid in [3, 1, 2, *observers]:
        servers.start(sid)
    servers.wait_serving()
    servers.stop(3)
    servers.wait_serving()
    write(servers, 1, "/during")
    drop(f"ip saddr {servers.network.address(3)} ip daddr {servers.network.address(5)}")
    for sid in joiners:
        servers.start(sid)
    # A leader leaves this file if it fails before it has sent its proposal.
    lines = [*map(servers.member, proposed), "version=100000001"]
    Path(f"{servers.config(3)}.dynamic.next").write_text("\n".join(lines))
    seen = servers.log(3).count("LEADING")
    servers.start(3)
    eventually(lambda: servers.log(3).count("LEADING") > seen, "it finds the leader", 60)
    # The attempts of the servers 3 and 5 to connect to each other time out after five seconds.
    time.sleep(12)
    drop()
    servers.wait_serving()
    check_written(servers, "/during")
    # A server that a leader rejects holds hundreds of elections in a few seconds.
    assert all(servers.log(it).count("New election") < 50 for it in joiners)


def test_majority_serves_beside_a_zookeeper_that_cannot_lead(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "KKK", SETTINGS).started()
    drop(f"ip daddr {servers.network.address(1)} tcp dport 2888")
    servers.replace(1, ZOOKEEPER)
    warning = "has failed to take over"
    eventually(lambda: warning in servers.log(2) + servers.log(3), "it is suspended", 180)
    eventually(lambda: all(map(servers.mode, [2, 3])), "the others serve", 60)
    write(servers, 2, "/during")
    drop()
    assert servers.wait_serving(120) == 1
    check_written(servers, "/during")


def test_paused_leader_wakes_during_the_election(keepright, zookeeper):
    lines = [*SETTINGS, "tickTime=3000", "syncLimit=2"]
    servers = Hosts(keepright, zookeeper, "KZZ", lines).started()
    for _ in range(3):
        old = servers.wait_serving()
        (new,) = {2, 3} - {old}
        accepted = Path(servers.home(new), "version-2/acceptedEpoch")
        before = accepted.read_text()
        # This lets keepright connect to the winner, and delays the proposal of the new epoch.
        drop(f"ip saddr {servers.network.address(new)} tcp sport 2888 meta length > 70")
        servers.processes[old].send_signal(signal.SIGSTOP)
        eventually(lambda: accepted.read_text() != before, "the winner accepts an epoch", 60)
        servers.processes[old].send_signal(signal.SIGCONT)
        time.sleep(3)
        drop()
    servers.wait_serving()


@pytest.mark.parametrize("zookeeper", ["3.5", "3.6", "3.8"], indirect=True)
def test_a_promoted_observer_cannot_erase_a_follower(keepright, zookeeper):
    """See findings/zookeeper-promoted-observer-erases-a-follower.sh."""
    servers = Hosts(keepright, zookeeper, "KKZZ", DYNAMIC, observers={4}).started()
    write(servers, 1, "/first")
    servers.stop(1)
    write(servers, 3, "/second")
    reconfigure(servers, 3, [1, 2, 3])
    eventually(lambda: servers.mode(4) == "follower", "the observer is removed", 60, 0.5)
    reconfigure(servers, 3, servers.ids)
    check_written(servers, "/second")
    servers.replace(3, KEEPRIGHT)
    eventually(lambda: servers.wait_serving() == 4, "the former observer leads", 60)
    for _ in range(2):
        servers.start(1)
        servers.wait_serving()
        check_written(servers, "/first", "/second")
        servers.stop(1)
