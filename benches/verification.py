"""Measures the share of the write rate that verification and scrubbing cost.

Each configuration has three servers with the same tree, and each round runs all configurations in
a rotating order. The scrubber runs at its default rate but never pauses between passes, which is
its worst case. The defaults take less than three minutes.

No key disables the checks of a snapshot when it is written and before a purge. The share of the
snapshot thread in the servers' processor time is an upper bound for their cost.
"""

import argparse
import json
import shutil
import statistics
import subprocess
from collections import Counter
from pathlib import Path

from harness.ensemble import PRODUCTION_SETTINGS, Ensemble
from kazoo.client import KazooClient

FULL = "digests and scrubber"
CONFIGURATIONS = {
    FULL: ["scrub.intervalMs=1"],
    "digests only": ["scrub.bytesPerSecond=0"],
    "neither": ["scrub.bytesPerSecond=0", "digest.enabled=false"],
}
BATCH = 1000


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


def measure(ensemble, options):
    """Return the writes per second, and the increase of the counters."""
    load = [f"--{name}={vars(options)[name]}" for name in ("clients", "outstanding", "seconds")]
    with ensemble.running():
        before = counters(ensemble)
        output = subprocess.check_output([ensemble.binary, "bench", ensemble.hosts, "--json", *load])
        return json.loads(output)["writes"]["per_second"], counters(ensemble) - before


def spread(values, style):
    return f"{statistics.median(values):{style}} ({min(values):{style}} to {max(values):{style}})"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", default="target/release/keepright")
    defaults = {"rounds": 9, "seconds": 4, "clients": 16, "outstanding": 100, "znodes": 50_000}
    for name, default in defaults.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    names = list(CONFIGURATIONS)
    ensembles = {
        name: Ensemble(options.program, lines=PRODUCTION_SETTINGS + lines)
        for name, lines in CONFIGURATIONS.items()
    }
    rates = {name: [] for name in names}
    work = Counter()
    for ensemble in ensembles.values():
        with ensemble.running():
            fill(ensemble, options.znodes)
    for number in range(options.rounds):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            rate, used = measure(ensembles[name], options)
            assert (used["scrubbed"] > 0) == (name == FULL), f"wrong scrubber activity: {name}"
            rates[name].append(rate)
            work += used if name == FULL else Counter()
    print(f"\n| configuration | writes per second | rate with {FULL}, relative to this |")
    print("| --- | --- | --- |")
    for name in names:
        ratios = [full / own for full, own in zip(rates[FULL], rates[name])]
        print(f"| {name} | {spread(rates[name], ',.0f')} | {spread(ratios, '.3f')} |")
        shutil.rmtree(ensembles[name].dir)
    seconds = len(ensembles[FULL].ids) * options.rounds * options.seconds
    print(f"\nEach scrubber verified {work['scrubbed'] / seconds / 1e6:.1f} MB of files per second.")
    for thread in ("scrub", "snapshot"):
        print(f"The {thread} thread used {work[thread] / work['all']:.1%} of the processor time.")


if __name__ == "__main__":
    main()
