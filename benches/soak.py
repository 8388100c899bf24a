"""Serves five client libraries for two hours, under recurring small disturbances.

The clients are those of `control`, beside 200 further writes per second. Every ten seconds, a
server pauses, loses its links or its disk, or the network degrades, for about a second. No server
restarts, so a leak would accumulate.

The exit status is 1 if a lock has two holders, if an acknowledged write or a session is lost, or if
the memory, the descriptors or the files of the servers grow in the second half. It needs root.
"""

import asyncio
import json
import os
import random
import re
import tempfile
from pathlib import Path

from benches import control
from benches.common import UsageError, add_program, find_program, print_header
from benches.control import plans, verdict
from benches.control.clients import Watcher, Writer
from benches.control.run import Run, run_isolated
from harness import ROOT, namespaces
from harness.clients import connected

FAULT_INTERVAL_MS = 10_000
FAULTS = [
    {"kind": "Pause"},
    {"kind": "HungDisk"},
    {"kind": "SlowDisk", "flush_ms": 50},
    {"kind": "Isolation", "sends": False, "receives": False},
    {"kind": "DegradedNetwork", "loss_percent": 3, "jitter_ms": 10},
]
# The history reaches its share of 2.5 MB within minutes.
SETTINGS = ["snapCount=2000", "admission.diskBytes=250000000", "history.diskPercent=1"]
SAMPLE_S = 10
# For each resource: how the values of the servers are combined, and the factor and the amount by
# which the peak of the last quarter may exceed that of the second.
GROWTH = {
    "anonymous memory of a server, MiB": (max, 1.1, 2),
    # A client that reconnects moves its descriptor to another server.
    "descriptors of all servers": (sum, 1, 5),
    "files of a server, MiB": (max, 1.1, 1),
}


class Soak(Run):
    """A run whose znodes are deleted again, so that the tree keeps its size."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.samples = []
        self.problems = []

    def add_clients(self, driver):
        super().add_clients(driver)
        for watcher in self.all(Watcher):
            watcher.awaited = []
            watcher.on_change = lambda _: None

    async def execute(self):
        seconds = self.plan["duration_ms"] // 1000
        options = ["--rate=200", "--clients=3", f"--seconds={seconds}"]
        command = [self.servers.binary, "bench", self.servers.hosts, *options]
        with open("load.log", "w") as log:
            await asyncio.create_subprocess_exec(*command, stdout=log, stderr=log)
        sampler = self.spawn(self.sample())
        await super().execute()
        await sampler

    async def sample(self):
        # This is the moment in each interval at which no fault is active.
        await asyncio.sleep(SAMPLE_S / 2)
        while not self.is_ending:
            await asyncio.gather(asyncio.to_thread(self.clean_up), asyncio.sleep(SAMPLE_S))
            self.samples.append([usage(self.servers, sid) for sid in self.servers.ids])
        Path("samples.json").write_text(json.dumps(self.samples))

    def clean_up(self):
        """Check the writes that are acknowledged, and then delete them."""
        with connected(self.servers.hosts) as client:
            for writer in self.all(Writer):
                numbers = list(writer.acknowledged)
                client.retry(client.sync, "/")
                names = client.retry(client.get_children, writer.parent)
                self.problems += verdict.check_writes(names, numbers) if numbers else []
                del writer.acknowledged[: len(numbers)]
                for name in names:
                    if int(name.split("-")[0]) <= max(numbers, default=-1):
                        client.delete_async(f"{writer.parent}/{name}")
            for name in sorted(map(int, client.retry(client.get_children, "/events")))[:-10]:
                client.delete_async(f"/events/{name}")

    def check_writes(self):
        self.clean_up()
        return self.problems


def usage(servers, sid):
    """Return the values of one server, in the order of `GROWTH`."""
    process = Path(f"/proc/{servers.processes[sid].pid}")
    # The resident size would hide a leak whenever the kernel evicts pages of the executable.
    memory = int(re.search(r"RssAnon:\s*(\d+)", (process / "status").read_text())[1]) / 1024
    return memory, len(os.listdir(process / "fd")), servers.stored_bytes(sid) / 2**20


def plan_of(minutes):
    rng = random.Random(minutes)
    duration_ms = minutes * 60_000
    faults = [
        rng.choice(FAULTS)
        | {"at_ms": at_ms, "lasts_ms": rng.randrange(200, 1200), "server": rng.randint(1, 3)}
        | {"target": rng.choice(["leader", "any"])}
        for at_ms in range(FAULT_INTERVAL_MS, duration_ms, FAULT_INTERVAL_MS)
    ]
    clients = {"homes": [1, 2, 3], "timeouts_s": [10, 18, 30], "interval_ms": 1000}
    faults = {"duration_ms": duration_ms, "faults": faults, "settings": SETTINGS}
    return plans.leader_failure("Pause", 0) | clients | faults


def report(directory):
    """Print the peak of each resource in each quarter, and yield the problems."""
    result = control.read_result(directory / "result.json")
    yield from result.violations
    yield from (
        f"{it.actor} has lost a session" for it in result.spans if it.kind == "lost session"
    )
    samples = json.loads((directory / "samples.json").read_text())
    quarters = [samples[len(samples) * it // 4 : len(samples) * (it + 1) // 4] for it in range(4)]
    print_header(["peaks of the four quarters"])
    for index, (name, (combine, factor, amount)) in enumerate(GROWTH.items()):
        peaks = [
            max(combine(it[index] for it in sample) for sample in quarter) for quarter in quarters
        ]
        print(f"| {name} | {', '.join(f'{peak:.3g}' for peak in peaks)} |")
        if peaks[3] > peaks[1] * factor + amount:
            yield f"the row '{name}' grows"


def add_arguments(add):
    add_program(add)
    add("--minutes", type=int, default=120, help="the duration (default: 120)")
    add("--results", type=Path, default=ROOT / "target/soak", help="default: target/soak")


def main(options):
    if options.minutes < 2:
        raise UsageError("--minutes must be at least 2")
    if not (namespaces.are_available() and os.access("/dev/net/tun", os.W_OK)):
        raise UsageError("this needs iproute2, network namespaces and /dev/net/tun; run it as root")
    program, results = find_program(options.program), options.results.resolve()
    with tempfile.TemporaryDirectory() as directory:
        tools = control.build_tools(program, Path(directory))
        run_isolated(plan_of(options.minutes), "keepright", tools, results, Soak)
    problems = list(report(results))
    assert not problems, "\n".join([*problems, f"The logs are in {results}."])
