"""Measures the share of the write rate that verification and scrubbing cost.

The baseline is a build without verification (unverified.toml) whose scrubber is off. The other
scrubber runs at its default rate but never pauses between passes, which is its worst case.

Both ensembles run at the same time, so that other activity on the machine affects them equally.
Each is confined to one core together with its load, so background work lowers the write rate.
Every round starts new processes, and the ensembles exchange their cores halfway through it.
"""

import argparse
import contextlib
import json
import os
import random
import shutil
import statistics
import subprocess
from collections import Counter
from pathlib import Path

from harness.ensemble import PRODUCTION_SETTINGS, Ensemble
from harness.variants import build_variant
from kazoo.client import KazooClient

BATCH = 1000
RESAMPLES = 10_000


def fill(ensemble, znodes):
    client = KazooClient(ensemble.hosts)
    client.start()
    for first in range(0, znodes, BATCH):
        transaction = client.transaction()
        for number in range(first, min(first + BATCH, znodes)):
            transaction.create(f"/znode-{number}", b"x" * 100)
        assert all(isinstance(path, str) for path in transaction.commit())
    client.stop()
    client.close()


def counters(ensemble):
    """Return the servers' processor ticks, in total and by thread, and the scrubbed bytes."""
    found = Counter()
    for sid, process in ensemble.processes.items():
        found["scrubbed"] += int(ensemble.metrics(sid).get("zk_scrub_bytes", 0))
        for thread in Path(f"/proc/{process.pid}/task").iterdir():
            try:
                name, fields = (thread / "stat").read_text().split("(", 1)[1].rsplit(")", 1)
            except OSError:
                continue  # The thread has ended.
            ticks = sum(map(int, fields.split()[11:13]))
            found.update({name: ticks, "all": ticks})
    return found


def start_load(ensemble, core, options):
    """Move the servers to a core, and start a load on the same core."""
    for process in ensemble.processes.values():
        for thread in os.listdir(f"/proc/{process.pid}/task"):
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread), {core})
    load = [f"--{name}={vars(options)[name]}" for name in ("clients", "outstanding", "seconds")]
    command = ["taskset", "-c", str(core), options.program, "bench", ensemble.hosts, "--json"]
    return subprocess.Popen(command + load, stdout=subprocess.PIPE)


def measure(ensembles, cores, options):
    """Run one round. Return each ensemble's writes per second and the increase of its counters."""
    halves = []
    with ensembles[0].running(), ensembles[1].running():
        before = [counters(ensemble) for ensemble in ensembles]
        for order in (cores, cores[::-1]):
            loads = [start_load(*pair, options) for pair in zip(ensembles, order)]
            halves.append([json.loads(it.communicate()[0])["writes"]["per_second"] for it in loads])
        used = [counters(ensemble) - old for ensemble, old in zip(ensembles, before)]
    return [statistics.mean(rates) for rates in zip(*halves)], used


def summary(values, style):
    """Format the mean, its 95 % bootstrap confidence interval and the range as table cells."""
    means = [statistics.fmean(random.choices(values, k=len(values))) for _ in range(RESAMPLES)]
    low, *_, high = statistics.quantiles(means, n=40)
    return (
        f"{statistics.fmean(values):{style}} | {low:{style}} to {high:{style}} "
        f"| {min(values):{style}} to {max(values):{style}}"
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", default="target/release/keepright")
    parser.add_argument("--baseline", help="a server without verification (default: build one)")
    defaults = {"rounds": 24, "seconds": 3, "clients": 16, "outstanding": 100, "znodes": 50_000}
    for name, default in defaults.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    cores = sorted(os.sched_getaffinity(0))[:2]
    if len(cores) < 2:
        parser.error("the benchmark needs two cores")
    variant = Path(__file__).with_name("unverified.toml")
    baseline = options.baseline or build_variant(variant, release=True)
    ensembles = [
        Ensemble(options.program, lines=[*PRODUCTION_SETTINGS, "scrub.intervalMs=1"]),
        Ensemble(baseline, lines=[*PRODUCTION_SETTINGS, "scrub.bytesPerSecond=0"]),
    ]
    for ensemble in ensembles:
        with ensemble.running():
            fill(ensemble, options.znodes)
    rounds, work = [], Counter()
    for _ in range(options.rounds):
        rates, (used, used_by_baseline) = measure(ensembles, cores, options)
        assert used["scrubbed"] and not used_by_baseline["scrubbed"], "wrong scrubber activity"
        rounds.append(rates)
        work += used
    for ensemble in ensembles:
        shutil.rmtree(ensemble.dir)
    print("\n| Writes per second | Mean | 95 % confidence interval | Range of the rounds |")
    print("| --- | --- | --- | --- |")
    for name, rates in zip(("With verification and scrubbing", "Without both"), zip(*rounds)):
        print(f"| {name} | {summary(rates, ',.0f')} |")
    print(f"| Ratio | {summary([full / plain for full, plain in rounds], '.3f')} |\n")
    for thread in ("scrub", "snapshot"):
        print(f"The {thread} thread used {work[thread] / work['all']:.1%} of the processor time.")


if __name__ == "__main__":
    main()
