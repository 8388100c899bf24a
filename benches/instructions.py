"""Compares the instruction count of 5,000 simulated writes with benches/instructions.txt.

This detects a performance regression without measuring time. The count comes from the test build,
so it shows only relative changes. Nothing is compared if there is no record for this compiler and
architecture.
"""

import json
import platform
import re
from pathlib import Path

from harness import packages
from harness.process import attempt, output

TEST = "the_io_cost_of_writes"
RECORDS = Path(__file__).with_suffix(".txt")
TOLERANCE_PERCENT = 5
VALGRIND = ["valgrind", "--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"]


def add_arguments(add):
    add("--record", action="store_true", help="record the count for this compiler and architecture")


def main(options):
    packages.debian("valgrind")
    result = attempt(*VALGRIND, program_with_test(), TEST).stdout
    assert "ok. 1 passed" in result, f"{TEST} must match one test, which must pass:\n{result}"
    count = int(re.search(r" refs: +([\d,]+)", result)[1].replace(",", ""))
    key = f"{output('rustc', '--version').split()[1]}-{platform.machine()}"
    records = dict(map(str.split, RECORDS.read_text().splitlines()))
    print(f"{count} instructions; the record for {key} is {records.get(key, 'missing')}")
    if options.record:
        records[key] = count
        RECORDS.write_text("".join(f"{name} {value}\n" for name, value in records.items()))
    elif key in records:
        assert count * 100 <= int(records[key]) * (100 + TOLERANCE_PERCENT), (
            f"the count has grown by more than {TOLERANCE_PERCENT} %; if that is intended, run "
            "`cargo xtask bench instructions --record`"
        )


def program_with_test():
    """Build all tests as CI does, and return the program that contains the test."""
    build = ["cargo", "test", "--locked", "--no-run", "--message-format=json-render-diagnostics"]
    for message in map(json.loads, output(*build, env={"CARGO_INCREMENTAL": "0"}).splitlines()):
        program = message.get("executable")
        if program and message["profile"]["test"] and TEST in output(program, "--list", TEST):
            return program
    raise AssertionError(f"no test program contains {TEST}")
