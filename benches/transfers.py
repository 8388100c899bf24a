"""Measures how a distant observer catches up, beside ZooKeeper 3.9.5.

The observer's links have a round trip of 200 ms and 200 Mbit/s. It first restarts with an empty
disk, while its links fail for 2 s every 9 s. It then misses a burst of writes during an outage, and
another one while writes continue. Finally, writes exceed its bandwidth for a few seconds. Each server
has a network namespace, so the benchmark needs root. The four servers share one disk, which limits
the last two cases unless TMPDIR is on a tmpfs.
"""

import contextlib
import itertools
import json
import logging
import os
import re
import shutil
import tempfile
import time
from functools import partial
from pathlib import Path

from kazoo.exceptions import ConnectionLoss

from benches.common import UsageError, add_program, find_program, print_header, print_rows
from benches.control import build_server_tools
from benches.control.servers import ZNODE_BYTES, Servers
from harness import namespaces
from harness.clients import connected

OBSERVER = 4
ROUND_TRIP_MS = 200
MBIT = 200
TREE_BYTES = 300_000_000
MISSED_BYTES = 200_000_000
OUTAGE_S = 2
PERIOD_S = 9
WRITE_BYTES = 50_000
LIMIT_S = 120
POLL_S = 0.05


def add_arguments(add):
    add_program(add)
    add("--rounds", type=int, default=3, help="default: 3")


def main(options):
    if not (namespaces.are_available() and os.access("/dev/net/tun", os.W_OK)):
        raise UsageError("this needs iproute2, network namespaces and /dev/net/tun; run it as root")
    program = find_program(options.program)
    with tempfile.TemporaryDirectory() as directory:
        tools = build_server_tools(program, Path(directory))
        result = Path(directory, "result.json")

        def run(system):
            namespaces.isolated(partial(measure, system, tools, result))
            return json.loads(result.read_text())

        rounds = [{name: run(name) for name in tools.servers} for _ in range(options.rounds)]
    print_header(list(tools.servers))
    print_rows(list(tools.servers), rounds)


def plan():
    def link(pair):
        path = (ROUND_TRIP_MS, MBIT) if OBSERVER in pair else (2, 10_000)
        shape = dict(zip(["round_trip_ms", "mbit"], path, strict=True))
        return {"servers": pair, "reorder": 0, "late_ms": 0} | shape

    ids = range(1, OBSERVER + 1)
    return {
        "servers": [{"id": sid, "observer": sid == OBSERVER} for sid in ids],
        "links": [link(pair) for pair in itertools.combinations(ids, 2)],
        "tree_bytes": TREE_BYTES,
    }


def measure(system, tools, result):
    logging.disable()
    tempfile.tempdir = str(tools.directory)
    with contextlib.redirect_stdout(None):
        servers = Servers(plan(), tools.servers[system], tools, timeline=None)
    try:
        servers.prepare()
        rows = {}
        for case in (interrupted_snapshot, catch_up, catch_up_beside_writes, overload):
            try:
                rows |= case(servers)
            except ConnectionLoss:
                problem = f"{system} has dropped the writer in the case {case.__name__}"
                assert system != "keepright", problem
                print(f"{problem}, so its remaining rows are empty.", flush=True)
                break
        result.write_text(json.dumps(rows))
    finally:
        servers.kill(*servers.processes)
        shutil.rmtree(servers.dir)


def received_bytes():
    """Return the bytes that have reached the observer's host."""
    line = re.search(rf"to{OBSERVER}:(.*)", Path("/proc/self/net/dev").read_text())[1]
    return int(line.split()[8])


def last_zxid(servers, sid):
    """Return the last zxid of a server, or -1 if it does not serve."""
    with contextlib.suppress(OSError):
        if found := re.search(r"Zxid: (\w+)", servers.word(sid, "srvr") or ""):
            return int(found[1], 16)
    return -1


def catch_up(servers):
    with servers.isolating(OBSERVER), connected(servers.host(1)) as client:
        value = os.urandom(ZNODE_BYTES)
        writes = [client.set_async("/", value) for _ in range(MISSED_BYTES // ZNODE_BYTES)]
        target = max(it.get().mzxid for it in writes)
    samples = [(time.monotonic(), received_bytes())]
    while last_zxid(servers, OBSERVER) < target:
        assert samples[-1][0] < samples[0][0] + LIMIT_S, "the observer does not catch up"
        time.sleep(POLL_S)
        samples.append((time.monotonic(), received_bytes()))
    (start, before), (end, after) = samples[0], samples[-1]

    def reached(share):
        return next(it for it in samples if it[1] - before >= share * (after - before))

    def percent(first, last):
        return 100 * (last[1] - first[1]) / (last[0] - first[0]) / (MBIT * 125_000)

    return {
        "Time to catch up (s)": end - start,
        "Bytes received, per missed byte": (after - before) / MISSED_BYTES,
        "Use of the link in that time (%)": percent(samples[0], samples[-1]),
        "Use of the link between 5 % and 95 % of the bytes (%)": percent(
            *map(reached, (0.05, 0.95))
        ),
    }


def write(client, share, seconds):
    """Write at a share of the observer's bandwidth, and return the last zxid."""
    value = os.urandom(WRITE_BYTES)
    interval = WRITE_BYTES / (share * MBIT * 125_000)
    start = time.monotonic()
    for number in range(1, round(seconds / interval) + 1):
        result = client.set_async("/", value)
        time.sleep(max(0, start + number * interval - time.monotonic()))
    return result.get().mzxid


def seconds_until_current(servers, client, share):
    """Keep writing, and return the time until the observer is less than a second behind."""
    start = time.monotonic()
    target = client.exists("/").mzxid
    while time.monotonic() < start + LIMIT_S:
        latest = write(client, share, 1)
        if last_zxid(servers, OBSERVER) >= target:
            break
        target = latest
    return time.monotonic() - start


def catch_up_beside_writes(servers):
    with connected(servers.host(1)) as client:
        with servers.isolating(OBSERVER):
            write(client, 0.6, 4)
        seconds = seconds_until_current(servers, client, 0.6)
    return {f"Time to catch up beside writes at 60 % of the link (s, at most {LIMIT_S})": seconds}


def overload(servers):
    with connected(servers.host(1)) as client:
        write(client, 1.5, 4)
        seconds = seconds_until_current(servers, client, 0.1)
    return {f"Time to catch up after 4 s at 150 % of the link (s, at most {LIMIT_S})": seconds}


def interrupted_snapshot(servers):
    servers.kill(OBSERVER)
    for directory in Path(servers.home(OBSERVER)).glob("**/version-2"):
        shutil.rmtree(directory)
    start, before = time.monotonic(), received_bytes()
    servers.start(OBSERVER)
    next_outage = start + PERIOD_S - OUTAGE_S
    while last_zxid(servers, OBSERVER) < 0 and time.monotonic() < start + LIMIT_S:
        time.sleep(POLL_S)
        if time.monotonic() >= next_outage:
            with servers.isolating(OBSERVER):
                time.sleep(OUTAGE_S)
            next_outage += PERIOD_S
    return {
        f"Time for a snapshot with outages (s, at most {LIMIT_S})": time.monotonic() - start,
        "Bytes received, per byte of the tree": (received_bytes() - before) / TREE_BYTES,
    }
