"""Measures the latency of writes in ensembles that span zones and sites, beside ZooKeeper 3.9.5.

The standard output is the Markdown for docs/src/operators/layouts.md. Each server has a network
namespace, and a relay delays the packets between them. The benchmark needs root.
"""

import contextlib
import multiprocessing
import os
import tempfile
import time
from functools import partial
from typing import NamedTuple

from benches.common import UsageError, add_program, find_program, print_header, print_rows, run_load
from benches.compare.delays import open_device, relay
from harness import namespaces, packages
from harness.ensemble import PRODUCTION_SETTINGS, Ensemble, zookeeper_command
from harness.process import sh

SYSTEMS = ["keepright", "ZooKeeper"]
# The last byte of an address is a server id or CLIENT.
NETWORK = "10.9.0"
CLIENT = 100
# The offsets of those bytes in an IPv4 packet, after the four bytes that the TUN device adds.
SOURCE, DESTINATION = 19, 23
# The round trip between two servers of one site.
LOCAL_MS = 2
# This exceeds the wait for a leader transfer.
SETTLE_SECONDS = 15


class Layout(NamedTuple):
    # One letter for each server. The server at site T has the lowest priority.
    sites: str
    round_trips_ms: dict

    def delay(self, source, destination):
        """Return the one-way delay in seconds."""
        if CLIENT in (source, destination):
            return 0
        pair = "".join(sorted(self.sites[sid - 1] for sid in (source, destination)))
        return self.round_trips_ms.get(pair, LOCAL_MS) / 2000


LAYOUTS = {
    "Three zones": Layout("AAA", {}),
    "A main site and a distant voter": Layout("AAB", {"AB": 60}),
    "Two sites and a tie-breaker": Layout("AABBT", {"AB": 10, "AT": 60, "BT": 60}),
}


class System(Ensemble):
    def __init__(self, name, program, layout):
        with contextlib.redirect_stdout(None):
            super().__init__(program, len(layout.sites), self.settings)
        self.name = name
        self.layout = layout

    def settings(self, sid):
        priority = ["leaderPriority=0"] if self.layout.sites[sid - 1] == "T" else []
        return [*PRODUCTION_SETTINGS, f"clientPortAddress={NETWORK}.{sid}", *priority]

    def location(self, sid):
        return f"{NETWORK}.{sid}:2888:3888"

    def host(self, sid):
        return f"{NETWORK}.{sid}:{self.client_ports[sid]}"

    def command(self, config):
        enter = ["ip", "netns", "exec", os.path.basename(os.path.dirname(config))]
        if self.name == "ZooKeeper":
            return [*enter, *zookeeper_command("3.9", "-Xmx1g"), config]
        return [*enter, *super().command(config)]


def connect(layout):
    """Create the namespace of each server, and start the relay."""
    devices = {CLIENT: open_device("clients")}
    sh(f"""mount -t tmpfs tmpfs /run
        ip address add {NETWORK}.{CLIENT}/24 dev clients
        ip link set clients up""")
    for sid in range(1, len(layout.sites) + 1):
        devices[sid] = open_device("peers")
        sh(f"""ip netns add server-{sid}
            ip link set peers netns server-{sid}
            ip -n server-{sid} address add {NETWORK}.{sid}/24 dev peers
            ip -n server-{sid} link set peers up
            ip -n server-{sid} link set lo up""")

    def route(packet):
        is_ipv4 = packet[2:4] == b"\x08\x00"
        if not is_ipv4 or packet[DESTINATION] not in devices:
            return None
        return devices[packet[DESTINATION]], layout.delay(packet[SOURCE], packet[DESTINATION])

    arguments = [list(devices.values()), route]
    multiprocessing.get_context("fork").Process(target=relay, args=arguments).start()


def measure(options, title, layout):
    connect(layout)
    rounds = [{name: {} for name in SYSTEMS} for _ in range(options.rounds)]

    def record(system, row):
        system.start_all()
        system.wait_serving()
        time.sleep(SETTLE_SECONDS)
        # Java must first compile its hot code.
        run_load(options.program, system.host(1), "set:16x1", options.warm_up)
        for results in rounds:
            report = run_load(options.program, system.host(1), "set:1x1", 2)
            results[system.name][row] = report["p50_ms"]

    for name in SYSTEMS:
        system = System(name, options.program, layout)
        # One of the servers that start first leads, and none of them is distant.
        for sid in system.ids[: len(system.ids) // 2 + 1]:
            system.start(sid)
        system.wait_serving()
        record(system, f"**{title}**")
        # All servers catch up meanwhile, so the highest id has the best chance.
        time.sleep(1)
        system.kill(system.wait_serving())
        system.wait_serving()
        record(system, "after a crash and restart of the leader")
        system.stop_all()
    print_rows(SYSTEMS, rounds)


def add_arguments(add):
    add_program(add)
    add("--rounds", type=int, default=5, help="the number of measurements (default: 5)")
    add("--warm-up", type=int, default=15, help="the warm-up in seconds (default: 15)")


def main(options):
    if os.geteuid():
        raise UsageError("the benchmark needs root")
    options.program = find_program(options.program)
    packages.debian("network")
    packages.zookeeper("3.9")
    print_header(SYSTEMS, "Median write at server 1, ms")
    with tempfile.TemporaryDirectory(prefix="layouts-") as directory:
        tempfile.tempdir = directory
        for title, layout in LAYOUTS.items():
            namespaces.isolated(partial(measure, options, title, layout))
