"""Mixes everything that takes memory, on servers in real cgroups (spec/service/admission.md).

No server may be killed, the memory must stay below 90 % of its limit, and a lock must keep changing
hands. The test needs root.
"""

import contextlib
import http.client
import itertools
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from kazoo.exceptions import ConnectionLoss, SessionExpiredError

from harness.clients import connected
from harness.ensemble import PRODUCTION_SETTINGS, SUPERUSER, free_ports
from harness.memory import MIB, Confined, create, delete, in_multis, pipeline, set_data
from harness.process import attempt, eventually, run
from zookeeper.wire import Op, text

SIZES = [0, 100, 700, 1100, 2000, 5000, 20_000, 100_000, 500_000]
# The operations on one subtree handle at most this many znodes, so that each ends soon.
MAX_ZNODES = 400_000
LIMIT_S = 120


class Load:
    """Changes the data. Each subtree has the children of one size, and a list of their numbers."""

    def __init__(self, servers, rng):
        self.servers, self.rng, self.subtrees = servers, rng, {}
        self.names = (f"/data{number}" for number in itertools.count())

    def send(self, requests, size):
        """Send requests until one is refused, and return the number that have succeeded."""
        batch = max(1, min(500, 200_000 // (size + 100)))
        leader = eventually(self.servers.leader, "a server leads", LIMIT_S)
        return batch * pipeline(self.servers.host(leader), in_multis(requests, batch), window=1)

    def choose(self):
        root = self.rng.choice(list(self.subtrees))
        return root, *self.subtrees[root]

    def fill(self):
        root, size = next(self.names), self.rng.choice(SIZES)
        if self.send([create(root, b"")], 0):
            value = self.rng.randbytes(size)
            creates = (create(child(root, it), value) for it in range(MAX_ZNODES))
            self.subtrees[root] = size, list(range(min(MAX_ZNODES, self.send(creates, size))))

    def thin(self):
        """Delete most znodes of a subtree, which fragments the memory."""
        root, size, numbers = self.choose()
        step = self.rng.choice([2, 5, 10])
        self.subtrees[root] = size, numbers[::step]
        self.send((delete(child(root, it)) for at, it in enumerate(numbers) if at % step), 0)

    def remove(self):
        root, *_ = self.choose()
        del self.subtrees[root]
        sid = self.servers.leader() or 1
        shell = [self.servers.binary, "shell", self.servers.host(sid), "deleteall", root]
        attempt(*self.servers.inside(sid, *shell))

    def resize(self):
        self.overwrite(self.rng.choice([0.7, 1.3, 2]))

    def overwrite(self, factor=1):
        root, size, numbers = self.choose()
        size = min(int(size * factor), SIZES[-1])
        value, order = self.rng.randbytes(size), self.rng.sample(numbers, len(numbers))
        self.send((set_data(child(root, it), value) for it in order), size)
        self.subtrees[root] = size, numbers

    def outdate_follower(self):
        """Pause a follower until it needs a snapshot, and write while it receives that."""
        leader = self.servers.wait_serving(LIMIT_S)
        process = self.servers.processes[leader % 3 + 1]
        process.send_signal(signal.SIGSTOP)
        try:
            end = time.monotonic() + 12
            while time.monotonic() < end:
                self.overwrite()
                time.sleep(0.5)
        finally:
            process.send_signal(signal.SIGCONT)
        self.overwrite()

    def step(self):
        steps = [self.fill] * 3 + [self.thin] * 2 + [self.remove] * 2
        steps += [self.resize, self.overwrite, self.outdate_follower]
        step = self.rng.choice(steps) if self.subtrees else self.fill
        # A change of the leader interrupts a step. The list of its subtree is then unreliable.
        try:
            step()
        except (OSError, AssertionError):
            self.servers.check_alive()
            while self.subtrees:
                self.remove()
        return step.__name__


def child(root, number):
    return f"{root}/lock-{number:040}"


class Readers:
    """Reads the data in ways that take memory. A server may refuse or interrupt each of them."""

    def __init__(self, servers, load, ports, rng):
        self.servers, self.load, self.ports, self.rng = servers, load, ports, rng

    def list_children(self, sid):
        roots = list(self.load.subtrees) or ["/"]
        listings = [(Op.GET_CHILDREN, text(self.rng.choice(roots)) + b"\0")] * 3
        pipeline(self.servers.host(sid), listings, window=3)

    def watch(self, sid):
        paths = (f"/missing/{number:0500}" for number in range(MAX_ZNODES))
        watches = ((Op.ADD_WATCH, text(it) + bytes(4)) for it in paths)
        pipeline(self.servers.host(sid), watches, window=100)

    def back_up(self, sid):
        command = [self.servers.binary, "backup", self.servers.home(sid), "-", "--no-history"]
        attempt("sh", "-c", '"$@" > /dev/null', "sh", *self.servers.inside(sid, *command))

    def download(self, sid):
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[sid], timeout=30)
        with contextlib.closing(connection):
            headers = {"Authorization": "digest super:test"}
            connection.request("GET", "/commands/snapshot", headers=headers)
            response = connection.getresponse()
            for _ in range(300):
                if not response.read(100_000):
                    return
                time.sleep(0.1)

    def step(self):
        step = self.rng.choice([self.list_children, self.watch, self.back_up, self.download])
        with contextlib.suppress(OSError, AssertionError, http.client.HTTPException):
            step(self.rng.choice(self.servers.ids))
        time.sleep(self.rng.random() * 3)


def take_locks(servers, has_ended):
    """Take and release a lock, and return how often. A refusal raises an error."""
    count = 0
    while not has_ended.is_set():
        with contextlib.suppress(ConnectionLoss, SessionExpiredError):
            with connected(servers.hosts) as client:
                for _ in range(20):
                    lock = client.Lock("/locks/shared")
                    assert lock.acquire(timeout=LIMIT_S)
                    count += 1
                    lock.release()
                    time.sleep(0.1)
    return count


@pytest.mark.root
@pytest.mark.parametrize("mebibytes", [256, 1024])
def test_no_mix_of_loads_exhausts_the_memory(keepright, pytestconfig, mebibytes):
    seed = pytestconfig.getoption("memory_seed") or random.getrandbits(32)
    print(f"to repeat the choices, pass --memory-seed={seed}")
    rng = random.Random(seed)
    ports = dict(enumerate(free_ports(3), 1))
    common = [*PRODUCTION_SETTINGS, SUPERUSER, "admin.enableServer=true"]
    common += ["admin.rateLimiterIntervalInMS=0", f"admission.diskBytes={8 * mebibytes * MIB}"]
    servers = Confined(
        keepright, mebibytes, lambda sid: [*common, f"admin.serverPort={ports[sid]}"]
    )
    has_ended, peak = threading.Event(), 0

    def repeat(step):
        while not has_ended.is_set():
            step()

    def measure():
        nonlocal peak
        peak = max(peak, *map(servers.used_bytes, servers.ids))
        time.sleep(0.02)

    with servers.running(), ThreadPoolExecutor(5) as pool:
        with connected(servers.hosts) as client:
            client.ensure_path("/locks/shared")
        load = Load(servers, rng)
        readers = [Readers(servers, load, ports, random.Random(rng.random())) for _ in range(2)]
        others = [pool.submit(repeat, it) for it in [measure, *(it.step for it in readers)]]
        lockers = [pool.submit(take_locks, servers, has_ended) for _ in range(2)]
        end = time.monotonic() + pytestconfig.getoption("memory_seconds")
        try:
            while time.monotonic() < end and not any(it.done() for it in others + lockers):
                name = load.step()
                servers.check_alive()
                used = [servers.used_bytes(sid) // MIB for sid in servers.ids]
                print(f"{name:16} {used} MiB, peak {peak // MIB} MiB", flush=True)
                time.sleep(1)
        finally:
            has_ended.set()
        counts = [it.result() for it in lockers]
        for future in others:
            future.result()
        peak = max(peak / MIB, servers.take_peak())
        print(f"peak {peak:.0f} of {mebibytes} MiB; the clients took the lock {counts} times")
        assert peak < 0.9 * mebibytes and min(counts) > 0
        run(keepright, "backup", servers.home(servers.wait_serving(LIMIT_S)), "last.tar.gz")
