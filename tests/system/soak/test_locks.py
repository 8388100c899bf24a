"""Checks that no lock has two holders while links flap and servers pause.

A client holds a lock from its acquisition until it releases it, or until its library reports a
problem with the connection. Each lock has one contender on each server, and one that can use all
servers. Any overlap of two holders is a failure, however short it is.
"""

import collections
import itertools
import os
import signal
import subprocess
import threading
import time

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from harness.clients import close
from harness.network import IDS, PORT, Network, Server
from harness.process import run

LIBRARIES = ("kazoo", "curator")
# All durations are in seconds. Each library has one lock for each entry of TIMEOUTS.
TIMEOUTS = (4, 6, 10, 10, 18, 18, 18, 30, 30, 30)
HOLD = 60
EPISODE = 45
REST = 5


class Holders:
    """The current holders of all locks."""

    def __init__(self):
        self.mutex = threading.RLock()
        self.by_path = collections.defaultdict(set)
        self.counts = collections.Counter()

    def record(self, path, contender, event):
        library = path[1:].split("-")[0]
        with self.mutex:
            holders = self.by_path[path]
            if event == "acquired":
                holders.add(contender)
            elif contender in holders:
                holders.remove(contender)
            else:
                return
            self.counts[library, event] += 1
            if event == "acquired" and len(holders) > 1:
                self.counts[library, "overlaps"] += 1
                log(f"TWO HOLDERS of {path}: the clients of {sorted(holders)}")

    def unheld(self, paths):
        with self.mutex:
            return [path for path in paths if not self.by_path[path]]


def log(line):
    print(time.strftime("%T"), line)


def hold_once(holders, path, timeout, servers):
    """Open a session, and hold the lock until the first change of the connection's state."""
    retry = {"max_tries": -1, "max_delay": 1}
    client = KazooClient(servers, timeout=timeout, connection_retry=retry)
    lock = client.Lock(path)
    warned = threading.Event()

    def on_state(state):
        if state != "CONNECTED":
            with holders.mutex:
                warned.set()
                holders.record(path, servers, "warned")

    client.add_listener(on_state)
    try:
        client.start()
        if lock.acquire():
            with holders.mutex:
                if not warned.is_set():
                    holders.record(path, servers, "acquired")
            warned.wait(HOLD)
    except (KazooException, KazooTimeoutError):
        pass
    finally:
        holders.record(path, servers, "released")
        close(client)


def contend(*arguments):
    while True:
        hold_once(*arguments)


def read_events(holders, java):
    for line in java.stdout:
        if line.startswith("EVENT "):
            holders.record(*line.split()[1:])


def background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def faults(network, victim):
    """Return a function for each kind of fault. Its argument switches the fault on or off."""
    outgoing = {(victim.sid, peer) for peer in IDS if peer != victim.sid}
    incoming = {pair[::-1] for pair in outgoing}

    def cut(pairs):
        return lambda on: network.cut(pairs if on else set())

    def pause(on):
        victim.process.send_signal(signal.SIGSTOP if on else signal.SIGCONT)

    def unplug(on):
        run("ip", "link", "set", f"to{victim.sid}", "down" if on else "up")

    return {
        "pause": pause,
        "peer links": cut(outgoing | incoming),
        "outgoing peer links": cut(outgoing),
        "incoming peer links": cut(incoming),
        "all links": unplug,
    }


def episode(rng, network, servers):
    """Repeat one or two kinds of faults, on one server or on whichever server leads."""
    victim = rng.choice(servers)
    follows_leader = rng.random() < 0.25
    names = [rng.choice(["pause", "peer links"])]
    if rng.random() < 0.5:
        names.append(rng.choice(list(faults(network, victim))))
    down = rng.choice([1.5, 3, 3, 5, 5, 12])
    up = rng.choice([0.1, 0.4, 0.7])
    target = "each leader" if follows_leader else f"server {victim.sid} ({victim.mode()})"
    log(f"{' and '.join(names)} of {target}: about {down} s down, {up} s up")
    for number in range(round(EPISODE / (down + up))):
        if follows_leader:
            victim = next((it for it in servers if it.mode() == "leader"), victim)
        switch = faults(network, victim)[names[number % len(names)]]
        switch(True)
        time.sleep(down * rng.uniform(0.9, 1.1))
        switch(False)
        time.sleep(up)
    time.sleep(REST)


def await_holders(holders, paths):
    deadline = time.monotonic() + 180
    while paths := holders.unheld(paths):
        assert time.monotonic() < deadline, f"these locks have no holder without a fault: {paths}"
        time.sleep(0.2)


@pytest.mark.namespaces
def test_no_lock_has_two_holders(keepright, classpath, options, rng, tmp_path):
    network = Network(IDS)
    servers = [Server(sid, keepright, network, tmp_path) for sid in IDS]
    processes = [server.process for server in servers]
    holders = Holders()
    addresses = [f"{server.address}:{PORT}" for server in servers]
    paths = []
    latches = []
    for library, (number, timeout) in itertools.product(LIBRARIES, enumerate(TIMEOUTS)):
        path = f"/{library}-{number}-{timeout}s"
        paths.append(path)
        for hosts in [*addresses, ",".join(addresses)]:
            if library == "kazoo":
                background(contend, holders, path, timeout, hosts)
            else:
                latches.append(f"{path};{timeout};{hosts}")
    source = os.path.join(os.path.dirname(__file__), "Latches.java")
    command = [
        "java",
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-cp",
        classpath,
        source,
        *latches,
    ]
    java = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    processes.append(java)
    background(read_events, holders, java)

    await_holders(holders, paths)
    end = time.monotonic() + 60 * (options.minutes or 20)
    while time.monotonic() < end:
        episode(rng, network, servers)
    await_holders(holders, paths)

    counts = holders.counts
    for library in LIBRARIES:
        events = ("acquired", "released", "warned", "overlaps")
        log(f"{library}: " + ", ".join(f"{counts[library, it]} {it}" for it in events))
    assert all(process.poll() is None for process in processes), "a server or Java has exited"
    for library in LIBRARIES:
        assert not counts[library, "overlaps"], f"a lock of {library} had two holders"
        assert counts[library, "warned"], f"no fault affected a holder of {library}; run for longer"
