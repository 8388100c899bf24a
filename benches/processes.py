#!/usr/bin/env python3
"""Compares one search on 1, 2, 4 and 8 processes and on two threads: time, memory and bytes sent.

    cargo build --release --bin check
    benches/processes.py [--program target/release/check] [--processes 1,2,4,8] [--rounds 3] [OPTIONS OF check run]

For example, run `benches/processes.py zab --writes 2 --timeouts 2`. Each process has one thread.
The configurations alternate, and the table shows the best round, because the machine may be busy.
The script fails if the searches find different results.
"""

import argparse
import json
import re
import resource
import statistics
import subprocess
import sys
from collections import namedtuple

Search = namedtuple("Search", "runs invariants time work sent memory")
THREADS = "1, with two threads"


def processor_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def search(command):
    """Run a search and return its results and costs."""
    before = processor_seconds()
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)} has failed:\n{done.stderr}{done.stdout[-2000:]}")
    report = json.loads(done.stdout)
    runs = [{name: value for name, value in run.items() if "second" not in name} for run in report["runs"]]
    time = sum(run["seconds"] for run in report["runs"])
    cost = re.search(r"sent ([0-9.]+) bytes and used ([0-9.]+)", done.stderr)
    return Search(runs, report["invariants"], time, processor_seconds() - before, *(cost.groups() if cost else ("", "")))


def differences(one, expected):
    """Yield the differences between two searches."""
    for run, known in zip(one.runs, expected.runs, strict=True):
        for name in run:
            if run[name] != known[name]:
                yield f"{run['model']} {run['bounds']}: {name} {run[name]} and not {known[name]}"
    if one.invariants != expected.invariants:
        yield "different verdicts or witnesses"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default="target/release/check")
    parser.add_argument("--processes", default="1,2,4,8")
    parser.add_argument("--rounds", type=int, default=3)
    own, options = parser.parse_known_args()
    ways = {THREADS: ["--threads", "2"]} | {number: ["--threads", "1", "--workers", number] for number in own.processes.split(",")}
    found = {name: [] for name in ways}
    for _ in range(own.rounds):
        for name, way in ways.items():
            found[name].append(search([own.program, "run", *options, "--json", *way]))
    print("| processes | searches | states | steps | time | processor time | bytes sent per state | bytes of memory per state |")
    print("| --- | --- | --- | --- | --- | --- | --- | --- |")
    for name, rounds in found.items():
        first = rounds[0]
        states, steps = (sum(run[count] for run in first.runs) for count in ("distinct", "generated"))
        time, work = min(one.time for one in rounds), min(one.work for one in rounds)
        print(f"| {name} | {len(first.runs)} | {states:,} | {steps:,} | {time:.1f} s | {work:.1f} s | {first.sent} | {first.memory} |")
    if "2" in found:
        ratios = [threads.time / processes.time for threads, processes in zip(found[THREADS], found["2"])]
        print(f"\nTwo processes have {statistics.median(ratios):.2f} of the speed of two threads ({min(ratios):.2f} to {max(ratios):.2f}).")
    others = {f"processes: {name}; {what}" for name, rounds in found.items() for one in rounds for what in differences(one, found[THREADS][0])}
    if others:
        sys.exit("the searches found different results:\n" + "\n".join(sorted(others)))


if __name__ == "__main__":
    main()
