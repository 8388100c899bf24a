#!/usr/bin/env python3
"""Checks that the simulation detects each bug in faults.toml without its fix, and passes with it.

The script copies the source tree to target/regressions and never modifies the original. In the
copy, the variable KEEPRIGHT_FAULT can disable each fix, so one build covers all bugs. Requires
Python 3.11.
"""

import argparse
import os
import re
import subprocess
import sys
import time
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
WORK = ROOT / "target" / "regressions"
PROGRAM = WORK / "target" / "debug" / "keepright-simulate"
CHECKER = PROGRAM.with_name("check")
# The time in which `check simulate` must find a bug on one thread.
EXPLORER_SECONDS = 300
# The number of seeds in which random runs must find a bug.
SEEDS = 3000
# Every crate that contains a fix depends on this crate.
SWITCH_FILE = "src/types/lib.rs"
SWITCH = """
extern crate self as types;
/// Returns whether one of these bugs is enabled.
pub fn has_fault(names: &[&str]) -> bool {
    static FAULT: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    names.contains(&FAULT.get_or_init(|| std::env::var("KEEPRIGHT_FAULT").unwrap_or_default()).as_str())
}
"""


def parts(fix):
    """Splits a fix's text into the context before it, its expression, and the context after it."""
    marked = re.fullmatch("(.*)«(.*)»(.*)", fix["text"], re.DOTALL)
    return marked.groups() if marked else ("", fix["text"], "")


def pattern(fix):
    """Returns a regular expression that matches a fix regardless of line breaks."""
    groups = (r"\s*".join(map(re.escape, re.split(r"\s+", part))) for part in parts(fix))
    return re.compile("".join(f"({group})" for group in groups))


def is_simulated(fault):
    """Returns whether a scenario or a random run detects a bug."""
    return "scenario" in fault or "kind" in fault or "promise" in fault


def problems(fixes, faults):
    """Yields the entries of the list that do not match the source tree."""
    for name, fix in fixes.items():
        count = len(pattern(fix).findall((ROOT / fix["file"]).read_text()))
        if count != 1:
            yield f"the text of the fix {name} occurs {count} times in {fix['file']}"
        if not any(name in fault.get("without", []) for fault in faults):
            yield f"no bug uses the fix {name}"
    scenarios = (ROOT / "tests/simulation/scenarios/mod.rs").read_text()
    kinds = (ROOT / "models/properties/promises/faults.rs").read_text()
    for fault in faults:
        name = fault["name"]
        yield from (f"{name}: there is no fix {fix}" for fix in fault.get("without", []) if fix not in fixes)
        if "scenario" in fault and f'"{fault["scenario"]}"' not in scenarios:
            yield f"{name}: there is no scenario {fault['scenario']}"
        if "kind" in fault and f"FaultKind::{fault['kind']}," not in kinds:
            yield f"{name}: there is no kind of fault {fault['kind']}"
        if not is_simulated(fault):
            file, test = fault["test"].split("::")
            if not re.search(rf"(fn|def) {test}\(", (ROOT / file).read_text()):
                yield f"{name}: {file} has no test {test}"


def weave(fixes, faults):
    """Returns the contents of the modified files, with each fix behind the switch."""
    woven = {SWITCH_FILE: (ROOT / SWITCH_FILE).read_text() + SWITCH}
    for name, fix in fixes.items():
        names = ", ".join(f'"{fault["name"]}"' for fault in faults if name in fault.get("without", []))
        switch = f"(if types::has_fault(&[{names}]) {{ {fix['instead']} }} else {{ "
        text = woven.get(fix["file"]) or (ROOT / fix["file"]).read_text()
        woven[fix["file"]], count = pattern(fix).subn(lambda found: found[1] + switch + found[2] + " })" + found[3], text)
        if count != 1:
            sys.exit(f"FAILED: the fix {name} overlaps with another one")
    return woven


def build(woven):
    """Copies the files that have changed, and builds the simulator and the checker in the copy."""
    for folder, folders, files in os.walk(ROOT):
        folders[:] = [name for name in folders if name != "target" and not name.startswith(".")]
        for path in (Path(folder, name) for name in files if name != ".git"):
            name = path.relative_to(ROOT).as_posix()
            content = woven[name].encode() if name in woven else path.read_bytes()
            copy = WORK / "tree" / name
            if not copy.exists() or copy.read_bytes() != content:
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(content)
    command = "cargo build --locked -p keepright-simulation -p keepright-check".split()
    built = subprocess.run([*command, "--target-dir", WORK / "target"], cwd=WORK / "tree", capture_output=True, text=True)
    if built.returncode != 0:
        sys.exit(f"{built.stderr}\nFAILED: the copy does not build")


def simulate(fault, is_on, arguments):
    """Runs the simulator with or without a bug. Returns whether it passed, and its output lines."""
    program = [CHECKER, "simulate"] if "promise" in fault else [PROGRAM]
    command = [*program, *map(str, arguments)]
    if is_on and "mutant" in fault:
        command += ["--mutant", fault["mutant"]]
    environment = {**os.environ, "KEEPRIGHT_FAULT": fault["name"] if is_on else ""}
    run = subprocess.run(command, env=environment, capture_output=True, text=True)
    return run.returncode == 0, (run.stdout or run.stderr).splitlines() or [""]


def detect(fault):
    """Runs a bug's scenario, or searches random seeds. Returns the arguments that replay the run,
    and its failure, which is None if no run failed."""
    if "promise" in fault:
        only = ["--only", fault["promise"]]
        search = [*only, "--runs", 10**9, "--threads", 1, "--max-time", EXPLORER_SECONDS]
        text = " ".join(" ".join(simulate(fault, True, search)[1]).split())
        found = re.search(r"BROKEN: (.*?) To repeat .*?--plan (\S+)", text)
        return ["--plan", found[2] if found else "1/1", *only], found and found[1]
    if "scenario" in fault:
        arguments = ["--seed", fault.get("seed", 1), "--scenario", fault["scenario"]]
        has_passed, lines = simulate(fault, True, arguments)
        return arguments, None if has_passed else lines[-1].removeprefix("FAILED: ")
    search = ["--from", 1, "--runs", SEEDS, "--with", fault["kind"], "--fail-fast", "--no-shrink"]
    found = (re.fullmatch(r"seed (\d+): (.*)", line) for line in simulate(fault, True, search)[1])
    seed, failure = min(((int(match[1]), match[2]) for match in found if match), default=(1, None))
    return ["--seed", seed], failure


def verify(fault):
    """Prints the result for one bug, and returns whether it is as expected."""
    if not is_simulated(fault):
        print(f"{fault['name']:34} {'':14}not simulated ({fault['outside']}): {fault['test']}")
        return True
    began = time.monotonic()
    arguments, failure = detect(fault)
    seconds = time.monotonic() - began
    passes_with_fix, lines = simulate(fault, False, arguments)
    if not passes_with_fix:
        verdict, failure = "FAILS WITH ITS FIX: ", lines[-1]
    elif failure is None:
        verdict, failure = "NOT FOUND", ""
    else:
        verdict = "" if re.search(fault["expect"], failure) else "FOR ANOTHER REASON: "
    print(f"{fault['name']:34} {str(arguments[1]).split('/')[0]:>4} {seconds:7.2f}  {verdict}{failure[:120]}", flush=True)
    return not verdict


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only check that each fix, scenario and test exists; do not build")
    parser.add_argument("names", nargs="*", metavar="FAULT", help="run only these bugs")
    arguments = parser.parse_args()
    listed = tomllib.loads((Path(__file__).parent / "faults.toml").read_text())
    fixes, faults = listed["fix"], listed["fault"]
    wrong = list(problems(fixes, faults))
    wrong += [f"there is no fault {name}" for name in set(arguments.names) - {fault["name"] for fault in faults}]
    if wrong:
        sys.exit("\n".join([*wrong, "FAILED: tests/regressions/faults.toml does not match the source tree"]))
    woven = weave(fixes, faults)
    if arguments.check:
        return print(f"PASSED: all {len(fixes)} fixes of {len(faults)} bugs match the source tree")
    build(woven)
    print(f"{'bug':34} seed seconds  result")
    faults = [fault for fault in faults if fault["name"] in arguments.names or not arguments.names]
    missed = [fault["name"] for fault in faults if not verify(fault)]
    if missed:
        sys.exit(f"FAILED: {', '.join(missed)}")
    found = sum(map(is_simulated, faults))
    print(f"PASSED: {found} bugs were detected; {len(faults) - found} are outside the simulation")


if __name__ == "__main__":
    main()
