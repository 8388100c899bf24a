"""Replaces servers in both directions under a checked load."""

import itertools
import time

import pytest
from hosts import KEEPRIGHT, RELEASES, ZOOKEEPER, Hosts, tls_settings
from load import Load

from harness import TLS
from harness.clients import connected

pytestmark = pytest.mark.namespaces
THERE_BACK_AND_THERE = [KEEPRIGHT, ZOOKEEPER, KEEPRIGHT]
OTHER = {KEEPRIGHT: ZOOKEEPER, ZOOKEEPER: KEEPRIGHT}
FREQUENT_SNAPSHOTS = ["snapCount=200"]
# The orders of two followers and a leader.
ORDERS = list(itertools.permutations(range(3)))


@pytest.mark.parametrize("release", RELEASES)
def test_each_release_and_order(keepright, zookeeper, release):
    """Each release takes other orders, so that all six orders occur in each of the three passes."""
    servers = Hosts(keepright, zookeeper, lines=FREQUENT_SNAPSHOTS).started()
    load = Load(servers)
    for number, kind in enumerate(THERE_BACK_AND_THERE, RELEASES.index(release)):
        by_role = servers.leader_last()
        load.replace([by_role[it] for it in ORDERS[number % len(ORDERS)]], kind)
        servers.wait_healthy()
    load.check()


@pytest.mark.parametrize(
    "count, observers, lines",
    [
        pytest.param(6, [6], [], id="five-voters-and-an-observer"),
        pytest.param(4, [], [], id="four-voters"),
        pytest.param(3, [], tls_settings(TLS / "server.pem", TLS / "ca.pem"), id="tls"),
    ],
)
def test_other_ensembles(keepright, zookeeper, rng, count, observers, lines):
    servers = Hosts(keepright, zookeeper, ZOOKEEPER * count, lines, observers).started()
    load = Load(servers)
    for kind in THERE_BACK_AND_THERE:
        load.replace(rng.sample(servers.ids, count), kind)
        servers.wait_healthy()
    load.check()


@pytest.mark.parametrize("count", [3, 5])
def test_reversal_at_each_step(keepright, zookeeper, rng, count):
    """Reverse the replacement after each number of servers, and then do so with the rollback."""
    servers = Hosts(keepright, zookeeper, ZOOKEEPER * count, FREQUENT_SNAPSHOTS).started()
    load = Load(servers)
    for kind in [KEEPRIGHT, ZOOKEEPER]:
        for steps in range(1, count):
            chosen = rng.sample(servers.ids, steps)
            load.replace(chosen, kind)
            load.replace(rng.sample(chosen, steps), OTHER[kind])
            servers.wait_healthy()
        load.replace(servers.leader_last(), kind)
    load.check()


@pytest.mark.parametrize("count, observers", [(4, [4]), (5, [])], ids=["observer", "five-voters"])
def test_kills(keepright, zookeeper, options, rng, count, observers):
    """Each step kills its server, and then a second one while the first starts or synchronizes."""
    servers = Hosts(keepright, zookeeper, ZOOKEEPER * count, FREQUENT_SNAPSHOTS, observers)
    load = Load(servers.started(), pause_ms=10)
    for kind in [KEEPRIGHT, *[ZOOKEEPER, KEEPRIGHT] * (options.rounds or 1)]:
        for sid in rng.sample(servers.ids, count):
            victim = rng.choice([sid, servers.leader_last()[-1], rng.choice(servers.ids)])
            servers.kill(sid)
            servers.start(sid, kind)
            time.sleep(rng.uniform(0, 2 if kind == ZOOKEEPER else 0.5))
            servers.kill(victim)
            servers.start(victim)
            servers.wait_serving()
            load.wait_for_progress()
        servers.wait_healthy()
    load.check()


def test_large_tree(keepright, zookeeper, options):
    """With -s, this prints the pauses."""
    servers = Hosts(keepright, zookeeper, lines=["initLimit=120"], java=["-Xms1g", "-Xmx2g"])
    parents = [f"/tree-{it}" for it in range((options.znodes or 1_000_000) // 1000)]
    with connected(servers.started().hosts) as session:
        for parent in parents:
            multi = session.transaction()
            multi.create(parent)
            for child in range(999):
                multi.create(f"{parent}/{child}", b"x" * 100)
            multi.commit()
    load = Load(servers)
    for kind in [KEEPRIGHT, ZOOKEEPER]:
        load.replace(servers.leader_last(), kind)
        for sid in servers.ids:
            with connected(servers.host(sid)) as session:
                assert all(session.exists(it).numChildren == 999 for it in parents)
    load.check()
