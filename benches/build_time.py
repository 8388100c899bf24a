#!/usr/bin/env python3
"""Compares the CPU time of the README's first command, or of the tests, at two commits.

Each commit is cloned, built and run with the first `cargo run` command of its own README. Both
builds start together with one job each, so that they see a similar load. The output lists the most
expensive crates of each commit, and the ratio of the totals.
"""

import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path


def add_arguments(add):
    add("old", help="the commit to compare with")
    add("new", nargs="?", default="HEAD", help="the default is HEAD")
    add("--tests", action="store_true", help="measure `cargo test` instead")
    add("--keep", metavar="DIR", help="keep the clones in DIR/old and DIR/new")


def main(options):
    directory = nullcontext(options.keep) if options.keep else tempfile.TemporaryDirectory()
    with directory as parent, ThreadPoolExecutor() as pool:
        commits = [git("rev-parse", "--short", it) for it in (options.old, options.new)]
        folders = [Path(parent, name).resolve() for name in ("old", "new")]
        for commit, folder in zip(commits, folders):
            git("clone", "--quiet", "--no-checkout", ".", folder)
            git("-C", folder, "checkout", "--quiet", "--detach", commit)
        (old, new), passed = zip(*pool.map(measure, commits, folders, [options.tests] * 2))
    print(f"Ratio: {new / old:.2f}")
    assert all(passed), "a run has failed; with --keep, its output is in the clone's .git/output"


def git(*arguments):
    return subprocess.check_output(["git", *arguments], text=True).strip()


def commands(folder, tests):
    """Return the command that only builds, and the command that runs."""
    if tests:
        return "cargo test --no-run", "cargo test --no-fail-fast"
    found = re.search(r"(?m)^ *cargo run\b[^#\n]*", (folder / "README.md").read_text())
    assert found, f"no line of {folder}/README.md starts with `cargo run`"
    run = found[0].strip()
    return run.replace("run", "build", 1).split(" -- ")[0], run


def measure(commit, folder, tests):
    """Build and run a clone, and print its costs. Return the CPU seconds, and whether it passed."""
    build, run = commands(folder, tests)
    log = folder / ".git/times"
    env = dict(os.environ, RUSTC_WRAPPER=__file__, BUILD_TIME_LOG=log, CARGO_TARGET_DIR="target")
    building, code = timed([*build.split(), "--quiet", "-j1"], cwd=folder, env=env)
    assert code == 0, f"`{build}` has failed at {commit}"
    crates = Counter()
    for name, seconds, overhead in map(str.split, log.read_text().splitlines()):
        crates[name] += float(seconds)
        building -= float(overhead)
    with open(folder / ".git/output", "w") as output:
        running, code = timed(run.split(), cwd=folder, env=env, stdout=output, stderr=output)
    costs = f"{building:.0f} CPU seconds to build, {running:.0f} to run, exit status {code}"
    rows = "".join(f"\n{seconds:8.1f}  {name}" for name, seconds in crates.most_common(40))
    print(f"{commit}: `{run}`: {costs}{rows}", flush=True)
    return building + running, code == 0


def timed(command, **options):
    """Run a command. Return the CPU seconds of it and its children, and its exit status."""
    process = subprocess.Popen(command, close_fds=False, **options)
    _, status, usage = os.wait4(process.pid, 0)
    return usage.ru_utime + usage.ru_stime, os.waitstatus_to_exitcode(status)


def wrap_compiler():
    """Run the compiler for Cargo. Log its CPU time, and that of this wrapper."""
    seconds, code = timed(sys.argv[1:])
    with open(os.environ["BUILD_TIME_LOG"], "a") as log:
        print(os.environ.get("CARGO_PKG_NAME", "cargo"), seconds, time.process_time(), file=log)
    sys.exit(code)


if __name__ == "__main__":
    wrap_compiler()
