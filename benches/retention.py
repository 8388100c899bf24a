"""Measures the cost of retaining the history, as a share of the write rate.

Runs with and without retention alternate, each on a new ensemble. A run must write more than three
snapshots, because both settings keep the same files until then.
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


def measure(options, hours):
    """Return the writes per second of one run."""
    lines = [*PRODUCTION_SETTINGS, *options.set, f"history.retentionHours={hours}"]
    with contextlib.redirect_stdout(None):
        servers = Ensemble(options.program, options.servers, lines)
    with servers.running():
        command = [options.program, "bench", servers.hosts, "--json", "--seconds", options.seconds]
        rate = json.loads(subprocess.check_output(command))["writes"]["per_second"]
    snapshots = len(list(Path(servers.home(1), "version-2").glob("snapshot.*")))
    shutil.rmtree(servers.dir)
    print(f"{hours:2} hours: {rate:9,.0f} writes/s, {snapshots} snapshots kept", flush=True)
    if hours and snapshots <= 4:
        sys.exit("the run was too short to retain any history; increase --seconds")
    return rate


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=lambda path: str(Path(path).resolve()))
    parser.add_argument("--servers", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--seconds", default="20", help="the length of each run")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE")
    options = parser.parse_args()
    costs = []
    for number in range(options.rounds):
        rates = {hours: measure(options, hours) for hours in ((0, 24) if number % 2 else (24, 0))}
        costs.append(1 - rates[24] / rates[0])
    print(f"median cost: {statistics.median(costs):.1%} ({min(costs):.1%} to {max(costs):.1%})")


if __name__ == "__main__":
    main()
