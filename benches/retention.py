"""Measures the cost of retaining the history, as a share of the write rate.

Each round starts one ensemble with retention and one without. The load alternates between them in
short turns, because the speed of a machine drifts by more than the cost. Each ensemble must write
more than three snapshots, because both settings keep the same files until then.
"""

import argparse
import contextlib
import json
import shutil
import statistics
import subprocess
import sys
from pathlib import Path

from harness.ensemble import PRODUCTION_SETTINGS, Ensemble


def measure(options, order):
    """Return the writes per second for each retention period in `order`, which is in hours."""
    ensembles, rates = {}, dict.fromkeys(order, 0)
    with contextlib.ExitStack() as running:
        for hours in order:
            lines = [*PRODUCTION_SETTINGS, *options.set, f"history.retentionHours={hours}"]
            with contextlib.redirect_stdout(None):
                ensembles[hours] = Ensemble(options.program, options.servers, lines)
            running.enter_context(ensembles[hours].running())
        for hours in order * options.seconds:
            command = [options.program, "bench", ensembles[hours].hosts, "--json", "--seconds=1"]
            report = json.loads(subprocess.check_output(command))
            rates[hours] += report["writes"]["per_second"] / options.seconds
    for hours, servers in ensembles.items():
        snapshots = len(list(Path(servers.home(1), "version-2").glob("snapshot.*")))
        shutil.rmtree(servers.dir)
        print(
            f"{hours:2} hours: {rates[hours]:9,.0f} writes/s, {snapshots} snapshots kept",
            flush=True,
        )
        if hours and snapshots <= 4:
            sys.exit("the run was too short to retain any history; increase --seconds")
    return rates


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=lambda path: str(Path(path).resolve()))
    parser.add_argument("--servers", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--seconds", type=int, default=20, help="the load per ensemble and round")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE")
    options = parser.parse_args()
    costs = []
    for number in range(options.rounds):
        rates = measure(options, (0, 24) if number % 2 else (24, 0))
        costs.append(1 - rates[24] / rates[0])
    print(f"median cost: {statistics.median(costs):.1%} ({min(costs):.1%} to {max(costs):.1%})")


if __name__ == "__main__":
    main()
