"""Counts the system calls, wake-ups and datagrams of one write, and of an idle ensemble.

The counts are sums over all servers. This needs Linux. Only root can count system calls.

One client sets 100 bytes and waits for each response. Other work on the machine delays some writes,
and the servers' timers then add events. The writes are therefore counted in short windows, and only
the fastest quarter of the windows is used. The servers also get the highest CPU priority. With
--check, their data is in memory, because a slow disk would add timer events to every write.
"""

import contextlib
import math
import os
import shutil
import signal
import socket
import statistics
import struct
import sys
import tempfile
import time
from collections import Counter, namedtuple
from pathlib import Path

from benches import counters
from benches.common import add_program, find_program
from benches.compare import paced
from harness import namespaces
from harness.ensemble import PRODUCTION_SETTINGS, Ensemble
from harness.network import Writer
from harness.process import LIMIT, background, sh

WINDOWS = 20
WRITES_PER_WINDOW = 50
# The time in which new connections finish their handshakes and probe their paths.
SETTLE_S = 1.5
IDLE_S = 2
ORDINARY = "one of 200 writes per second from 48 clients"
ORDINARY_RATE = 200
ORDINARY_S = 3

Counts = namedtuple("Counts", "system_calls wake_ups datagrams")
# The comments show the counts of a release build. The budgets allow for the slower test build. The
# wake-ups of a write have no budget, because they depend on the scheduler and the number of cores.
BUDGETS = {
    "one idle second of 3 voters": Counts(500, 150, 120),  # 225, 55 and 52
    "one write at the leader": Counts(63, math.inf, 7),  # 54 and 6
    "one write at a follower": Counts(67, math.inf, 8),  # 58 and 7
    ORDINARY: Counts(66, math.inf, 8),  # 56 and 6.7
}


@contextlib.contextmanager
def ensemble(program, voters):
    """Yield running servers, and a function that returns their counts."""
    with contextlib.redirect_stdout(None):
        # Client threads add wake-ups, whose number depends on the scheduler.
        servers = Ensemble(program, voters, [*PRODUCTION_SETTINGS, "clientThreads=0"])
    with servers.running():
        time.sleep(SETTLE_S)
        pids = servers.pids
        with contextlib.ExitStack() as stack:
            try:
                calls = stack.enter_context(counters.system_calls(pids))
            except OSError as error:
                print(f"skipped the system calls: needs root and tracefs: {error}", file=sys.stderr)
                calls = lambda: math.nan
            yield servers, lambda: Counts(calls(), counters.wake_ups(pids), counters.datagrams())
    shutil.rmtree(servers.dir)


@contextlib.contextmanager
def writer(servers, sid):
    """Open a session, and yield a function that makes the writes of one window."""
    with socket.create_connection(("127.0.0.1", servers.client_ports[sid]), LIMIT) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        Writer.ask(connection, struct.pack(">iqiqi16s", 0, 0, 40_000, 0, 16, b""))
        set_data = struct.pack(">iii1si100si", 1, 5, 1, b"/", 100, b"", -1)

        def write():
            for _ in range(WRITES_PER_WINDOW):
                assert Writer.ask(connection, set_data)[12:16] == bytes(4), "a write has failed"

        yield write


def window(read, action):
    """Return the duration of an action in seconds, and the events during it."""
    start = time.monotonic()
    before = read()
    action()
    events = [new - old for new, old in zip(read(), before)]
    return time.monotonic() - start, events


def per_write(read, write):
    fastest = sorted(window(read, write) for _ in range(WINDOWS))[: WINDOWS // 4]
    columns = zip(*(events for _, events in fastest))
    return Counts(*(statistics.median(column) / WRITES_PER_WINDOW for column in columns))


def per_idle_second(read):
    seconds, events = window(read, lambda: time.sleep(IDLE_S))
    return Counts(*(count / seconds for count in events))


def print_calls(servers, action, units):
    """Print the system calls of each thread during an action, divided by `units`."""
    for sid, process in servers.processes.items():
        summary = Path(servers.dir, "calls")
        trace = ["perf", "trace", "--summary", "-o", summary, "-p", str(process.pid)]
        with background(*trace, log=os.devnull) as perf:
            time.sleep(0.5)
            action()
            perf.send_signal(signal.SIGINT)
            perf.wait()
        threads = {}
        for line in summary.read_text().splitlines():
            if " events, " in line:
                calls = threads.setdefault(line.split(" (")[0].strip(), Counter())
            elif line.endswith("%"):
                calls[line.split()[0]] += int(line.split()[1]) / units
        for name, calls in threads.items():
            listed = [f"{count:.1f} {call}" for call, count in calls.most_common() if count > 0.05]
            if listed:
                print(f"    {servers.mode(sid)} {sid}, {name}: {', '.join(listed)}")


def measure(options):
    """Yield the name and the counts of each case."""
    for voters in options.voters:
        with ensemble(options.program, voters) as (servers, read):
            yield f"one idle second of {voters} voters", per_idle_second(read)
            if voters != 3:
                continue
            if options.calls:
                print_calls(servers, lambda: time.sleep(IDLE_S - 0.5), IDLE_S)
            leader = servers.wait_serving()
            follower = next(sid for sid in servers.ids if sid != leader)
            for name, sid in {
                "one write at the leader": leader,
                "one write at a follower": follower,
            }.items():
                with writer(servers, sid) as write:
                    yield name, per_write(read, write)
                    if options.calls:
                        writes = WINDOWS * WRITES_PER_WINDOW
                        print_calls(servers, lambda: [write() for _ in range(WINDOWS)], writes)
            with paced.sessions(servers.hosts) as connections:
                write = lambda: paced.write(connections, ORDINARY_RATE, ORDINARY_S)
                writes = ORDINARY_RATE * ORDINARY_S
                yield ORDINARY, Counts(*(count / writes for count in window(read, write)[1]))
                if options.calls:
                    print_calls(servers, write, writes)


def report(options):
    # Linux shares the CPU between sessions before it considers the priority of a process.
    os.setsid()
    with contextlib.suppress(OSError):
        os.nice(-20)
        Path("/proc/self/autogroup").write_text("-20")
    if options.check:
        sh("mount -t tmpfs tmpfs /dev/shm")
        tempfile.tempdir = "/dev/shm"
    print("| | system calls | wake-ups | datagrams |\n| --- | --- | --- | --- |")
    errors = []
    for name, counts in measure(options):
        print(f"| {name} |", *(f"{count:.1f} |" for count in counts), flush=True)
        for event, count, budget in zip(Counts._fields, counts, BUDGETS.get(name, ())):
            if options.check and count > budget:
                errors.append(f"{name}: {count:.1f} {event} exceed the budget of {budget}")
    hint = "Find the cause with --calls. If it is intended, raise BUDGETS in benches/counts.py."
    assert not errors, "\n".join([*errors, hint])


def add_arguments(add):
    add_program(add)
    add("--voters", type=int, nargs="+", default=[3], help="the idle ensembles")
    add("--calls", action="store_true", help="list each thread's calls with perf")
    add("--check", action="store_true", help="fail if a count exceeds its budget")


def main(options):
    options.program = find_program(options.program)
    if not namespaces.are_available():
        print("skipped the counts: needs Linux namespaces")
        return
    namespaces.isolated(lambda: report(options))
