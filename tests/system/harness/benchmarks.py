"""The load generator, the table cells and the preloaded libraries of the benchmarks."""

import json
import statistics
from pathlib import Path

from harness.process import output, run

LOAD_OPTIONS = {"set": [], "get": ["--reads=100"], "mix": ["--reads=90"], "create": ["--creates"]}


def run_load(program, hosts, load, seconds, env=None):
    """Run `keepright bench` with a load such as `set:16x100`. Every request must succeed.

    The result is the report about the writes, or about the reads if there are no writes.
    """
    kind, size = load.split(":")
    clients, outstanding = size.split("x")
    options = [f"--clients={clients}", f"--outstanding={outstanding}", f"--seconds={seconds}"]
    report = output(program, "bench", hosts, "--json", *options, *LOAD_OPTIONS[kind], env=env)
    return json.loads(report)["reads" if kind == "get" else "writes"]


def cell(values):
    """Format the median and the range of some rounds."""

    def shown(value):
        return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"

    if not values:
        return "-"
    return f"{shown(statistics.median(values))} ({shown(min(values))} to {shown(max(values))})"


def build_library(source, directory):
    """Compile a C file for LD_PRELOAD, and return the path of the library."""
    library = Path(directory, source.name).with_suffix(".so")
    run("cc", "-O2", "-shared", "-fPIC", "-o", library, source, "-ldl")
    return library
