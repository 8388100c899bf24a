#!/usr/bin/env python3
"""Compares the CPU time of a cold build and a run of the checker or the tests at two commits.

Both builds start together with one job each, so that they see a similar load. The output lists the
most expensive crates of each commit, and the ratio of the totals.
"""
import argparse
import os
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext


def timed(command, may_fail=False, **options):
    """Runs a command, and returns the CPU seconds of it and its children."""
    process = subprocess.Popen(command, close_fds=False, **options)
    _, status, usage = os.wait4(process.pid, 0)
    if status != 0 and may_fail:
        print(f"`{' '.join(command)}` failed in {options['cwd']}")
    elif status != 0:
        sys.exit(f"{command[0]} failed")
    return usage.ru_utime + usage.ru_stime


def measure(commit, build, run, keep):
    """Builds and runs a commit in a clone, prints its costs, and returns its CPU seconds."""
    kept = keep and nullcontext(os.path.abspath(f"{keep}/{commit}"))
    with kept or tempfile.TemporaryDirectory() as folder:
        script, log = os.path.abspath(__file__), f"{folder}/.git/times"
        timed(["git", "clone", "--quiet", f"{os.path.dirname(script)}/..", folder])
        timed(["git", "checkout", "--quiet", "--detach", commit], cwd=folder)
        env = dict(os.environ, RUSTC_WRAPPER=script, BUILD_TIME_LOG=log, CARGO_TARGET_DIR="target")
        building = timed(f"cargo {build} --quiet -j1".split(), cwd=folder, env=env)
        with open(f"{folder}/.git/output", "w") as output:
            streams = {"stdout": output, "stderr": output}
            running = timed(f"cargo {run}".split(), may_fail=True, cwd=folder, env=env, **streams)
        crates = Counter()
        with open(log) as lines:
            for name, seconds in map(str.split, lines):
                crates[name] += float(seconds)
    rows = "".join(f"\n{seconds:8.1f}  {name}" for name, seconds in crates.most_common(40))
    print(f"{commit}: {building:.0f} CPU seconds to build, {running:.0f} to run{rows}", flush=True)
    return building + running


if "BUILD_TIME_LOG" in os.environ:
    # Cargo runs this script in place of the compiler.
    with open(os.environ["BUILD_TIME_LOG"], "a") as log:
        print(os.environ.get("CARGO_PKG_NAME", "cargo"), timed(sys.argv[1:]), file=log)
else:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", help="the commit to compare with")
    parser.add_argument("new", nargs="?", default="HEAD", help="the default is HEAD")
    parser.add_argument("--tests", action="store_true", help="build the tests instead of the checker")
    parser.add_argument("--keep", metavar="DIR", help="keep the clones in this directory")
    options = parser.parse_args()
    if options.tests:
        commands = "test --no-run", "test --no-fail-fast"
    else:
        commands = "build --release --bin check", "run --release --bin check"
    with ThreadPoolExecutor() as pool:
        commits = options.old, options.new
        old, new = pool.map(lambda commit: measure(commit, *commands, options.keep), commits)
    print(f"Ratio: {new / old:.2f}")
