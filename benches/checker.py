#!/usr/bin/env python3
"""Compares the speed of two builds of `check` on the same configurations.

    benches/checker.py OLD NEW unbounded service
    benches/checker.py OLD NEW "service --scenario locks --expirations 1" --rounds 5

A row is the name of a group below, or the arguments of `check run`. Each round runs both programs
on one thread, in alternating order. The table shows the median number of states per CPU second
(user and system), and the median, lowest and highest ratio of a round. The exit status is 1 if the
programs count different states, because their speeds are then not comparable.
"""

import argparse
import json
import resource
import statistics
import subprocess
import sys

GROUPS = {
    "unbounded": [
        "unbounded --max-in-flight 2",
        "unbounded --epochs 3 --overlap",
        "unbounded --snapshots 1",
        "unbounded --max-in-flight 0 --pending-saves",
        "unbounded --epochs 2 --pending-saves",
        "unbounded --servers 2 --observers 1 --epochs 3",
        "unbounded --servers 2 --reconfigure 1=2,3 --epochs 2",
        "unbounded --servers 2 --reconfigure 1=1 --epochs 3 --snapshots 1",
        "unbounded --servers 5 --max-in-flight 0",
        "unbounded --election",
    ],
    "service": [
        "service --scenario registers --elections 1",
        "service --scenario moves --elections 1 --reconnects 1",
        "service --scenario conditional --reconnects 1",
        "service --scenario ephemerals --elections 1 --expirations 1",
        "service --scenario locks --reconnects 1",
        "service --scenario multis --reconnects 1",
    ],
}


def cpu_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(program, row):
    """Returns the number of states and the CPU seconds of one complete search."""
    command = [program, "run", *row.split(), "--threads", "1", "--json"]
    start = cpu_seconds()
    try:
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    except OSError as error:
        sys.exit(f"cannot run {program}: {error}")
    if result.returncode != 0:
        sys.exit(f"{' '.join(command)} failed:\n{result.stderr or result.stdout}")
    return sum(run["distinct"] for run in json.loads(result.stdout)["runs"]), cpu_seconds() - start


def report(name, rounds):
    """Prints one line. Each round has the states and the seconds of the old and the new program."""
    speeds = [[states / seconds for states, seconds in pair] for pair in rounds]
    old, new = (statistics.median(column) for column in zip(*speeds))
    ratios = [new / old for old, new in speeds]
    (old_states, _), (new_states, _) = rounds[0]
    note = "" if old_states == new_states else f" (the old program counts {old_states:,} states)"
    print(
        f"{new_states:>9,} {old:>9,.0f} {new:>9,.0f} {statistics.median(ratios):>6.2f} "
        f"{min(ratios):>5.2f}-{max(ratios):<5.2f} {name}{note}",
        flush=True,
    )
    return old_states == new_states


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("old")
    parser.add_argument("new")
    parser.add_argument("rows", nargs="+")
    parser.add_argument("--rounds", type=int, default=3, choices=range(1, 101), metavar="N")
    options = parser.parse_args()
    programs = [options.old, options.new]
    print(f"{'states':>9} {'old/s':>9} {'new/s':>9} {'ratio':>6} {'range':^11} row")
    totals = [[[0, 0.0], [0, 0.0]] for _ in range(options.rounds)]
    is_same = True
    for row in [row for name in options.rows for row in GROUPS.get(name, [name])]:
        rounds = []
        for number, total in enumerate(totals):
            pair = [None, None]
            for side in (number % 2, 1 - number % 2):
                pair[side] = measure(programs[side], row)
                total[side] = [a + b for a, b in zip(total[side], pair[side])]
            rounds.append(pair)
        is_same &= report(row, rounds)
    report("total", totals)
    return 0 if is_same else 1


if __name__ == "__main__":
    sys.exit(main())
