"""Migrates ZooKeeper servers to keepright, back, and forward again, under a checked load.

A run fails if an acknowledged write is lost, a session expires, a lock has two holders, a server
reports another tree than the others, or a step does not finish.
"""

import contextlib
import itertools
import random
import select
import shutil
import subprocess
import sys
import time
from collections import namedtuple
from pathlib import Path

import features
import pytest
from mixed import FINAL, KEEPRIGHT, ZOOKEEPER, Mixed

from harness import packages
from harness.clients import connected

HERE = Path(__file__).resolve().parent
LIBRARIES = ["kazoo", "curator"]
LIMIT_S = 120
both_versions = pytest.mark.parametrize("version", ["3.9", "3.8"])

# The acknowledged writes and lock acquisitions of one client so far, and its longest write since
# the previous report.
Progress = namedtuple("Progress", "writes locks longest_ms")


class Load:
    """Two kazoo sessions and two Curator sessions, which last for the whole run.

    Each session has an ephemeral znode, and two threads. One creates numbered sequential znodes, and
    repeats a write until it is acknowledged. The other takes its library's lock, and increments the
    version of a counter. A client exits if its session expires or if the counter changes under it.
    A further kazoo session only reads.
    """

    def __init__(self, servers, pause_ms=10, curator=True):
        self.servers = servers
        with connected(servers.hosts) as session:
            for library in LIBRARIES:
                session.create(f"/load/{library}-counter", makepath=True)
        java = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=off"]
        commands = [[sys.executable, HERE / "load.py"]]
        if curator:
            commands.append([*java, "-cp", packages.zookeeper("3.9"), HERE / "Load.java"])
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        self.log = Path(servers.dir) / "clients.log"
        with self.log.open("w") as log:
            self.programs = [
                subprocess.Popen([*it, servers.hosts, str(pause_ms)], stderr=log, **pipes)
                for it in commands
            ]

    def ask(self, command):
        """Return the progress of each client."""
        progress = {}
        for program in self.programs:
            with contextlib.suppress(BrokenPipeError):
                print(command, file=program.stdin)
            assert select.select([program.stdout], [], [], LIMIT_S)[0], "a client is stuck"
            line = program.stdout.readline()
            assert line.startswith("="), f"a client has failed:\n{self.log.read_text()[-2000:]}"
            for name, *numbers in (field.split(":") for field in line.split()[1:]):
                progress[name] = Progress(*map(int, numbers))
        return progress

    def wait_for_progress(self):
        """Wait until every client has written and held its lock. Return the longest write in ms."""
        before = now = self.ask("report")
        longest, deadline = max(it.longest_ms for it in now.values()), time.monotonic() + LIMIT_S
        while any(min(now[it][i] - before[it][i] for i in (0, 1)) < 3 for it in now):
            assert time.monotonic() < deadline, f"no progress since {before}: {now}"
            time.sleep(0.1)
            now = self.ask("report")
            longest = max(longest, *(it.longest_ms for it in now.values()))
        return longest

    def check(self):
        """Stop the clients, and check their results on every server. Return the number of writes."""
        progress = self.ask("stop")
        for sid in self.servers.ids:
            with connected(self.servers.host(sid)) as session:
                session.sync("/")
                assert session.exists("/load/reader"), "the reader has lost its ephemeral"
                for name, done in progress.items():
                    names = session.get_children(f"/load/{name}/writes")
                    lost = set(range(done.writes)) - {int(it.split("-")[0]) for it in names}
                    assert not lost, f"server {sid} lacks the writes {sorted(lost)} of {name}"
                    assert session.exists(f"/load/{name}/alive"), f"{name} has lost its ephemeral"
                for library in LIBRARIES:
                    locks = sum(it.locks for name, it in progress.items() if library in name)
                    version = session.exists(f"/load/{library}-counter").version
                    assert version == locks, f"{locks} holders made {version} increments"
        return sum(it.writes for it in progress.values())

    def close(self):
        for program in self.programs:
            program.kill()
            program.wait()


@contextlib.contextmanager
def running(servers, prepare=lambda: None):
    """Start the servers and the load. The logs remain if the run fails."""
    with contextlib.ExitStack() as stack:
        stack.callback(lambda: servers.kill(*servers.processes))
        servers.start_all()
        servers.wait_serving(LIMIT_S)
        prepare()
        load = Load(servers)
        stack.callback(load.close)
        load.wait_for_progress()
        yield load
    shutil.rmtree(servers.dir)


def check_digests(servers):
    """Check that no server has found a mismatch, and that all agree at a recent zxid."""

    def mismatches(sid):
        return float(servers.metrics(sid)["zk_digest_mismatches_count"])

    # ZooKeeper reports false mismatches while it replays transactions over a ZooKeeper leader's fuzzy
    # snapshot. A tree that really differs raises the count with every write.
    before = {it: mismatches(it) if servers.kinds[it] == ZOOKEEPER else 0 for it in servers.ids}
    with connected(servers.hosts) as session:
        # Every server logs its digest at each 128th zxid.
        for result in [session.set_async("/load", b"") for _ in range(256)]:
            result.get(LIMIT_S)
    for sid in servers.ids:
        found = mismatches(sid) - before[sid]
        assert found == 0, f"server {sid} has found {found} digest mismatches"
    status = servers.wait_safe()
    assert all(it["digests_agree"] for it in status["servers"]), status


def kill_leader(servers):
    """Kill the leader, if there is one, and restart it a moment later."""
    if leader := servers.leader():
        servers.kill(leader)
        time.sleep(random.uniform(0, 1.5))
        servers.start(leader)


def step(servers, load, sid, kind, kills=False):
    """Replace one server, and return the longest write in milliseconds."""
    servers.replace(sid, kind)
    if kills:
        # Half of the kills hit while the new server starts or synchronizes.
        if random.random() < 0.5:
            time.sleep(random.uniform(0, 1 if kind == ZOOKEEPER else 0.1))
        else:
            servers.wait_safe()
        kill_leader(servers)
    servers.wait_safe()
    longest = load.wait_for_progress()
    print(f"{servers} {longest} ms", end=", ")
    return longest


def round_trip(keepright, version, order, kills=False, tls=False):
    """Replace the servers in `order` three times, and then finalize the migration."""
    print(f"ZooKeeper {version}, order {order}, kills {kills}, TLS {tls}")
    servers = Mixed(keepright, version, len(order), tls)
    with running(servers) as load:
        for kind in [KEEPRIGHT, ZOOKEEPER, KEEPRIGHT]:
            for sid in order:
                step(servers, load, sid, kind, kills)
                if not kills:
                    check_digests(servers)
            check_digests(servers)
        servers.finalize()
        for sid in order:
            step(servers, load, sid, FINAL)
            assert servers.migration_status()["obstacles"], "a rollback is still reported as safe"
        print(f"\npassed: {load.check()} writes")


@both_versions
@pytest.mark.parametrize("order", ["123", "132", "213", "231", "312", "321"])
def test_order(keepright, version, order):
    round_trip(keepright, version, list(map(int, order)))


def test_five_servers(keepright, rng):
    round_trip(keepright, "3.9", rng.sample(range(1, 6), 5))


@both_versions
def test_tls(keepright, version, rng):
    round_trip(keepright, version, rng.sample(range(1, 4), 3), tls=True)


@both_versions
def test_the_leader_is_killed_at_each_stage(keepright, version, options, rng):
    for _ in range(options.rounds or 10):
        round_trip(keepright, version, rng.sample(range(1, 4), 3), kills=True)


@both_versions
def test_requests_at_an_observer_and_a_follower(keepright, version):
    servers = Mixed(keepright, version, 4, observers=[4])
    with running(servers) as load:
        step(servers, load, 1, KEEPRIGHT)
        for sid in [4, 1]:
            features.check(servers, sid)
        kill_leader(servers)
        servers.wait_safe()
        load.wait_for_progress()
        check_digests(servers)
        print(f"\npassed: {load.check()} writes")


def test_pauses(keepright, options):
    """The longest write with a large tree, compared with rolling restarts of ZooKeeper alone."""
    servers = Mixed(keepright, "3.9", 3, heap="2g")
    longest = {"restart": [], "forward": [], "back": []}
    with running(servers, lambda: features.fill(servers, options.znodes or 1_000_000)) as load:
        for _, name in itertools.product(range(options.rounds or 3), longest):
            # As the runbook recommends, the leader comes last.
            leader = servers.leader()
            order = sorted(servers.ids, key=lambda sid: sid == leader)
            kind = KEEPRIGHT if name == "forward" else ZOOKEEPER
            longest[name].append(max(step(servers, load, sid, kind) for sid in order))
        check_digests(servers)
        print(f"\npassed: {load.check()} writes")
    for name, times in longest.items():
        ratios = [time / restart for time in times for restart in longest["restart"]]
        print(
            f"{name}: longest writes {times} ms, {min(ratios):.2f} to {max(ratios):.2f} of a restart"
        )
