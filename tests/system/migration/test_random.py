"""Migrates forward and back under random kills, pauses, partitions and reconfigurations.

Each step waits until `keepright migrate status` allows it. Faults then hit while the new server
starts, after it has joined, or during a reconfiguration. Clients can reach every server, and the
faults of a step end well within the session timeout, so no session may expire.

`--seed FIRST --rounds COUNT` selects the seeds, and `-n 4` runs four at a time. A seed determines the
release of ZooKeeper and all random choices, but not the timing of the processes.

Older releases of ZooKeeper sometimes lose transactions between themselves, which fails a run. The
runbook describes two such cases under "What was tested".
"""

import contextlib
import itertools
import os
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from hosts import Hosts, cheap_zookeeper
from kazoo import exceptions
from kazoo.handlers.threading import KazooTimeoutError
from mixed import KEEPRIGHT, VERSIONS, ZOOKEEPER
from test_migration import LIMIT_S, Load

from harness.clients import connected
from harness.process import eventually

pytestmark = pytest.mark.namespaces
SETTINGS = [
    "zookeeperPeers=true",
    "reconfigEnabled=true",
    "skipACL=yes",
    "snapCount=200",
    "4lw.commands.whitelist=*",
]
# Some faults last longer than syncLimit.
MAX_FAULT_S = 8
MIN_VOTERS = 3
TEMPORARY_ERRORS = [
    KazooTimeoutError,
    exceptions.ConnectionLoss,
    # This session uses only one server, which may be cut off.
    exceptions.SessionExpiredError,
    exceptions.NewConfigNoQuorumError,
    exceptions.ReconfigInProcessError,
    # After the removal of the leader, keepright can lead until it has handed over to ZooKeeper.
    exceptions.ReconfigDisabledError,
]


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        options = metafunc.config.option
        first = options.seed or 0
        seeds = range(first, first + (options.rounds or len(VERSIONS)))
        cases = [(seed, VERSIONS[seed % len(VERSIONS)]) for seed in seeds]
        metafunc.parametrize("seed, zookeeper", cases, indirect=["zookeeper"])


@pytest.fixture
def zookeeper(request):
    return cheap_zookeeper(request.param)


class Migration:
    def __init__(self, keepright, zookeeper, seed):
        self.rng = random.Random(seed)
        count, self.observers = self.rng.choice([(4, {4}), (4, set()), (5, set())])
        self.servers = Hosts(keepright, zookeeper, ZOOKEEPER * count, SETTINGS, self.observers)
        self.load = Load(self.servers.started(), pause_ms=300, curator=False)
        self.settle()

    def note(self, event):
        state = f"{self.servers}, leader {self.leader}, observers {sorted(self.observers)}"
        print(f"{time.strftime('%T')} {state}: {event}", flush=True)

    def settle(self):
        self.servers.wait_safe()
        self.load.wait_for_progress()
        self.leader = self.servers.wait_serving()

    def shuffled(self, items):
        return self.rng.sample(list(items), len(items))

    def replace_all(self, kind):
        """Replace every server. Each kind of fault, and a reconfiguration, occurs at least once."""
        faults = itertools.cycle(self.shuffled([self.kill, self.pause, self.partition]))
        # ZooKeeper leads after all steps but the last.
        reconfigure_at = self.rng.randrange(len(self.servers.ids) - 1)
        for step in range(len(self.servers.ids)):
            order = self.shuffled(self.servers.ids)
            sid = eventually(lambda: self.next_server(order, kind), "a step is safe", LIMIT_S, 1)
            self.note(f"replace {sid}")
            self.servers.replace(sid, kind)
            due = [next(faults) for _ in range(self.rng.choice([1, 1, 2]))]
            if step == reconfigure_at or self.rng.random() < 0.3:
                self.settle()
            if step == reconfigure_at:
                self.reconfigure(due)
            else:
                time.sleep(self.rng.uniform(0, 2))
                self.inject(due)
            self.settle()

    def next_server(self, order, kind):
        for sid in order:
            is_due = self.servers.kinds[sid] != kind
            if is_due and self.servers.migration_status(f"--replace={sid}")["next_step"]:
                return sid
        return None

    def inject(self, faults, spared=None):
        """Run overlapping faults on different servers. Together they may cost the quorum."""
        victims = self.shuffled([it for it in self.servers.ids if it != spared])
        if self.rng.random() < 0.5:
            victims.sort(key=lambda sid: sid != self.leader)
        with contextlib.ExitStack() as repairs:
            for fault, sid in zip(faults, victims):
                repairs.callback(fault(sid))
                time.sleep(self.rng.uniform(0.2, MAX_FAULT_S / len(faults)))
        self.note("the faults end")

    def kill(self, sid):
        self.note(f"kill {sid}")
        self.servers.check_alive()
        self.servers.kill(sid)
        return lambda: self.servers.start(sid)

    def pause(self, sid):
        self.note(f"pause {sid}")
        self.servers.processes[sid].send_signal(signal.SIGSTOP)
        return lambda: self.servers.processes[sid].send_signal(signal.SIGCONT)

    def partition(self, sid):
        first, *rest = self.shuffled([it for it in self.servers.ids if it != sid])
        shapes = [([sid], [first, *rest]), ([sid, first], rest), ([sid], rest)]
        near, far = self.rng.choice(shapes)
        self.note(f"partition {near} from {far}")
        self.servers.network.cut({*itertools.product(near, far), *itertools.product(far, near)})
        return lambda: self.servers.network.cut(set())

    def reconfigure(self, faults):
        """Make an observer a voter or a voter an observer, while `faults` occur."""
        servers = self.servers
        voters = set(servers.ids) - self.observers

        def may_change(sid):
            has_leader = any(servers.kinds[it] == ZOOKEEPER for it in voters - {sid})
            return sid in self.observers or (len(voters) > MIN_VOTERS and has_leader)

        sid = next(filter(may_change, self.shuffled(servers.ids)))
        via = self.rng.choice([it for it in servers.ids if it != sid])
        self.note(f"change the role of {sid} through {via}")
        # ZooKeeper promotes an observer only after it has left the ensemble.
        leaves = self.rng.random() < 0.5 or sid in self.observers
        request_delay_s, fault_delay_s = (self.rng.uniform(0, 0.3) for _ in range(2))

        def change():
            time.sleep(request_delay_s)
            if leaves:
                self.request(via, None, str(sid))
            self.request(via, servers.member(sid, votes=sid in self.observers), None)

        with ThreadPoolExecutor() as pool:
            result = pool.submit(change)
            time.sleep(fault_delay_s)
            # ZooKeeper does not start if its own configuration file no longer lists it.
            self.inject(faults, spared=sid if leaves and self.kill in faults else None)
            result.result()
        if sid in self.observers and servers.kinds[sid] == ZOOKEEPER:
            # The runbook asks for this restart, because older releases can otherwise lose data.
            self.settle()
            servers.replace(sid, ZOOKEEPER)
        self.observers ^= {sid}

    def request(self, via, joining, leaving):
        def is_done():
            with contextlib.suppress(*TEMPORARY_ERRORS):
                with connected(self.servers.host(via)) as session:
                    return session.reconfig_async(joining, leaving, None, -1).get(LIMIT_S)

        eventually(is_done, "the reconfiguration succeeds", LIMIT_S, 1)


def test_forward_and_back(keepright, zookeeper, seed):
    print(f"--seed {seed} --rounds 1 repeats the random choices")
    migration = Migration(keepright, zookeeper, seed)
    for kind in [KEEPRIGHT, ZOOKEEPER]:
        migration.replace_all(kind)
    writes = migration.load.check()
    migration.load.close()
    migration.servers.kill(*migration.servers.processes)
    print(f"passed: {writes} writes, {sum(os.times()[:4]):.0f} CPU seconds")


def lose_a_write(servers, session, load):
    parent = "/load/kazoo-0/writes"
    session.delete(f"{parent}/{min(session.get_children(parent))}")


def break_the_lock(servers, session, load):
    def has_failed():
        holders = sorted(session.get_children("/load/kazoo-lock"), key=lambda name: name[-10:])
        if len(holders) > 1:
            session.delete(f"/load/kazoo-lock/{holders[0]}", recursive=True)
        return load.programs[0].poll()

    eventually(has_failed, "a client notices", LIMIT_S)


def expire_the_sessions(servers, session, load):
    load.programs[0].send_signal(signal.SIGSTOP)
    eventually(lambda: not session.exists("/load/kazoo-0/alive"), "the session ends", LIMIT_S, 1)
    load.programs[0].send_signal(signal.SIGCONT)


@pytest.mark.parametrize(
    "harm, message",
    [
        (lose_a_write, "lacks the writes"),
        (break_the_lock, "two holders"),
        (expire_the_sessions, "has expired|SessionExpired|lost its ephemeral"),
    ],
)
def test_the_load_detects_harm(keepright, harm, message):
    servers = Hosts(keepright, ["java"], KEEPRIGHT * 2, ["maxSessionTimeout=8000"]).started()
    load = Load(servers, pause_ms=300, curator=False)
    load.wait_for_progress()
    with connected(servers.hosts) as session:
        harm(servers, session, load)
    with pytest.raises(AssertionError, match=message):
        load.check()
