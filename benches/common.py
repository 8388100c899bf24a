"""The options, the load generator, the tables and the helpers in C of the benchmarks."""

import json
import os
import statistics
from pathlib import Path

from harness.process import locate, output, run

LOAD_OPTIONS = {"set": [], "get": ["--reads=100"], "mix": ["--reads=90"], "create": ["--creates"]}


class UsageError(Exception):
    """The options or the machine do not suit a benchmark."""


def add_program(add):
    add("program", nargs="?", help="the keepright program (default: make a release build)")


def find_program(path, name="keepright"):
    """Return the absolute path of the program `name`. Without a path, make a release build."""
    path = path or locate(name)
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        raise UsageError(f"{path} is not a program; build it first")
    return os.path.abspath(path)


def run_load(program, hosts, load, seconds, env=None):
    """Run `keepright bench` with a load such as `set:16x100`. Every request must succeed.

    The result is the report about the writes, or about the reads if there are no writes.
    """
    kind, size = load.split(":")
    clients, outstanding = size.split("x")
    options = [f"--clients={clients}", f"--outstanding={outstanding}", f"--seconds={seconds}"]
    report = output(program, "bench", hosts, "--json", *options, *LOAD_OPTIONS[kind], env=env)
    return json.loads(report)["reads" if kind == "get" else "writes"]


def print_header(systems, corner=""):
    """Start a table that compares the first system with each of the others."""
    own, *others = systems
    names = [corner, own, *(text for name in others for text in (name, f"ratio to {name}"))]
    print(f"\n| {' | '.join(names)} |\n|{' --- |' * len(names)}")


def print_rows(systems, rounds):
    """Print rows of a table. A round maps systems to their values by row. Any may be missing."""
    for row in dict.fromkeys(row for it in rounds for values in it.values() for row in values):
        own, *others = ([it.get(name, {}).get(row) for it in rounds] for name in systems)
        cells = [cell(own)]
        for values in others:
            ratios = [a / b for a, b in zip(own, values) if a is not None and b]
            cells += [cell(values), cell(ratios)]
        print(f"| {row} | {' | '.join(cells)} |", flush=True)


def cell(values):
    """Format the median and the range of some rounds."""

    def shown(value):
        return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"

    values = [value for value in values if value is not None]
    if not values:
        return "-"
    return f"{shown(statistics.median(values))} ({shown(min(values))} to {shown(max(values))})"


def build_flush_delayer(directory):
    """Compile flushes.c, and return the path of the program."""
    program = Path(directory, "flushes")
    run("cc", "-O2", "-o", program, Path(__file__).with_name("flushes.c"))
    return program


def build_library(source, directory):
    """Compile a C file for LD_PRELOAD, and return the path of the library."""
    library = Path(directory, source.name).with_suffix(".so")
    run("cc", "-O2", "-shared", "-fPIC", "-o", library, source, "-ldl")
    return library
