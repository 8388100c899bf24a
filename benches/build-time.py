#!/usr/bin/env python3
"""Compares the CPU time of a cold build of the checker or the tests at two commits.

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


def timed(command, **options):
    """Runs a command, and returns the CPU seconds of it and its children. Exits if it fails."""
    process = subprocess.Popen(command, close_fds=False, **options)
    _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        sys.exit(f"{command[0]} failed")
    return usage.ru_utime + usage.ru_stime


def build(commit, command):
    """Builds a commit in a temporary clone, prints its costs, and returns its CPU seconds."""
    with tempfile.TemporaryDirectory() as folder:
        script, log = os.path.abspath(__file__), f"{folder}/times"
        timed(["git", "clone", "--quiet", f"{os.path.dirname(script)}/..", folder])
        timed(["git", "checkout", "--quiet", "--detach", commit], cwd=folder)
        env = dict(os.environ, RUSTC_WRAPPER=script, BUILD_TIME_LOG=log, CARGO_TARGET_DIR="target")
        total = timed(f"cargo {command} --quiet -j1".split(), cwd=folder, env=env)
        crates = Counter()
        with open(log) as lines:
            for name, seconds in map(str.split, lines):
                crates[name] += float(seconds)
    rows = "".join(f"\n{seconds:8.1f}  {name}" for name, seconds in crates.most_common(40))
    print(f"{commit}: {total:.0f} CPU seconds{rows}", flush=True)
    return total


if "BUILD_TIME_LOG" in os.environ:
    # Cargo runs this script in place of the compiler.
    with open(os.environ["BUILD_TIME_LOG"], "a") as log:
        print(os.environ.get("CARGO_PKG_NAME", "cargo"), timed(sys.argv[1:]), file=log)
else:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", help="the commit to compare with")
    parser.add_argument("new", nargs="?", default="HEAD", help="the default is HEAD")
    parser.add_argument("--tests", action="store_true", help="build the tests instead of the checker")
    options = parser.parse_args()
    command = "test --no-run" if options.tests else "build --release --bin check"
    with ThreadPoolExecutor() as pool:
        old, new = pool.map(build, [options.old, options.new], [command] * 2)
    print(f"Ratio: {new / old:.2f}")
