"""Measures memory, restarts and retained files with a large tree, beside ZooKeeper 3.9.5.

Each round starts one new server of each system, with default settings and the ClickHouse tree of
`capacity`. ZooKeeper has a heap of 1 GB, and retains no history. The benchmark needs `jcmd`.
"""

import contextlib
import itertools
import random
import re
import shutil
import time
from pathlib import Path

from benches import counters
from benches.capacity import LIMIT_S, MULTI, SETTINGS, clickhouse, znodes
from benches.common import UsageError, add_program, find_program, print_header, print_rows
from harness.clients import connected
from harness.ensemble import Ensemble, zookeeper_command
from harness.memory import MIB, create, in_multis, pipeline, set_data
from harness.process import eventually, output
from zookeeper.wire import Op, number, text

ZOOKEEPER = "ZooKeeper"
WRITES_PER_DAY = 1000 * 86_400
# This covers about two of the snapshots that the history keeps.
WRITES_PER_ZNODE = 8
PART_HEADER = b"part header format version: 1\n"


class Server(Ensemble):
    CLEAN_EXITS = {0, 143}

    def __init__(self, name, program):
        super().__init__(program, 1, SETTINGS)
        self.name = name
        self.snap_count = None

    def command(self, config):
        if self.name == ZOOKEEPER:
            return [*zookeeper_command("3.9", "-Xmx1g"), config]
        return super().command(config)

    def send(self, requests, window):
        pipeline(self.host(1), requests, window)

    def resident_mib(self):
        status = Path(f"/proc/{self.pids[0]}/status").read_text()
        return int(re.search(r"VmRSS:\s*(\d+)", status)[1]) / 1024

    def live_mib(self):
        """Return Java's live heap. The resident memory of keepright is the equivalent."""
        if self.name != ZOOKEEPER:
            return self.resident_mib()
        return int(output("jcmd", str(self.pids[0]), "GC.class_histogram").split()[-1]) / MIB

    def wait_until_idle(self):
        def is_idle():
            before = counters.cpu_seconds(self.pids)
            time.sleep(2)
            return counters.cpu_seconds(self.pids) - before < 0.04

        eventually(is_idle, "the background work ends", LIMIT_S)


def value(rng, length):
    """Return data like ClickHouse's: the name of a part, or a header with two checksums."""
    if length > len(PART_HEADER):
        return PART_HEADER + rng.randbytes(length - len(PART_HEADER))
    return b"202612_%d_%d_0" % ((rng.randrange(1000),) * 2) if length else b""


def measure(name, options, tree):
    rng = random.Random(1)
    with contextlib.redirect_stdout(None):
        server = Server(name, options.program)
    with server.running():
        rows = {"Resident memory when new, MiB": server.resident_mib()}
        server.send(in_multis((create(path, value(rng, it)) for path, it in tree), MULTI), 10)
        server.wait_until_idle()
        rows["Resident memory with the tree, MiB"] = server.resident_mib()
        rows["The same, but only ZooKeeper's live heap"] = server.live_mib()

        server.kill(1)
        began = time.monotonic()
        server.start(1)
        server.wait_serving(LIMIT_S)
        rows["Restart, s"] = time.monotonic() - began
        rows["CPU time of the restart, s"] = counters.cpu_seconds(server.pids)

        if name != ZOOKEEPER and options.history:
            rows["Files of a day at 1,000 writes/s, GB"] = bytes_per_day(server, tree, rng) / 1e9

        deletes = ((Op.DELETE, text(path) + number(-1)) for path, _ in reversed(tree))
        server.send(in_multis(deletes, MULTI), 10)
        with connected(server.hosts) as client:
            for _ in range(300):
                client.set("/", bytes(100))
                time.sleep(0.1)
        rows["Resident memory 30 s after deleting the tree, MiB"] = server.resident_mib()
    shutil.rmtree(server.dir)
    return rows


def bytes_per_day(server, tree, rng):
    """Overwrite random znodes, and extrapolate the growth of the files to a day."""

    def write(count):
        # A server that is always busy would skip snapshots and postpone the compression.
        for _ in range(0, count, len(tree)):
            chosen = rng.choices(tree, k=len(tree))
            server.send((set_data(path, value(rng, length)) for path, length in chosen), 1000)
            server.wait_until_idle()
        return server.stored_bytes(1)

    # After this, the three recent snapshots and their logs have their final size.
    before = write(2 * len(tree))
    count = WRITES_PER_ZNODE * len(tree)
    return before + (write(count) - before) / count * WRITES_PER_DAY


def add_arguments(add):
    add_program(add)
    add("--znodes", type=int, default=1_000_000, help="the size of the tree (default: 1000000)")
    add("--rounds", type=int, default=5, help="the number of rounds (default: 5)")
    add("--no-zookeeper", dest="zookeeper", action="store_false", help="omit ZooKeeper")
    add("--no-history", dest="history", action="store_false", help="omit the files of a day")


def main(options):
    if options.zookeeper and not shutil.which("jcmd"):
        raise UsageError("this needs jcmd; install a JDK")
    options.program = find_program(options.program)
    tree = list(itertools.islice(znodes(clickhouse), options.znodes))
    systems = ["keepright", *[ZOOKEEPER] * options.zookeeper]
    rounds = [{it: measure(it, options, tree) for it in systems} for _ in range(options.rounds)]
    print_header(systems, f"{options.znodes:,} znodes")
    print_rows(systems, rounds)
