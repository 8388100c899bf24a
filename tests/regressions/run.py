#!/usr/bin/env python3
"""Checks that the detector of each bug in faults.toml fails with the bug and passes without it.

The script copies the source tree to target/regressions and never modifies the original. In the
copy, the variable KEEPRIGHT_WITHOUT can disable each fix, so one build covers all bugs. Requires
Linux and Python 3.11.
"""

import argparse
import functools
import os
import random
import re
import signal
import subprocess
import sys
import tomllib
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
WORK = ROOT / "target" / "regressions"
CHECKER = WORK / "target" / "debug" / "check"
SERVER_CHECKER = CHECKER.with_name("check-server")
PROGRAMS = {"check": CHECKER, "check_server": SERVER_CHECKER, "promise": SERVER_CHECKER}
DETECTORS = list(PROGRAMS)
# The number of seeds with which a recorded plan runs before its bug counts as not found.
PLAN_SEEDS = 100
# For each exit code, the output of a detection. Any other failure is an error.
DETECTIONS = {
    1: r"^BROKEN: ((?s:.*?))\n\nTo repeat this run|^FAILED: (.* is violated) in ",
    101: r"(panicked at .*\n.*)",
}
# Every crate that contains a fix depends on this crate.
SWITCH_FILE = "crates/types/src/lib.rs"
SWITCH = """
extern crate self as keepright_types;
/// Returns whether KEEPRIGHT_WITHOUT, a list that is separated by commas, contains this fix.
pub fn is_disabled(fix: &str) -> bool {
    std::env::var("KEEPRIGHT_WITHOUT").is_ok_and(|list| list.split(',').any(|name| name == fix))
}
"""


def parts(fix):
    """Splits a fix's text into the context before it, its expression, and the context after it."""
    marked = re.fullmatch("(.*)«(.*)»(.*)", fix["text"], re.DOTALL)
    return marked.groups() if marked else ("", fix["text"], "")


def pattern(fix):
    """Returns a regular expression that matches a fix regardless of line breaks."""
    groups = (
        r"\s*".join(map(re.escape, re.split(r"\s+", part))) for part in parts(fix)
    )
    return re.compile("".join(f"({group})" for group in groups))


def problems(fixes, faults):
    """Yields the entries of the list that do not match the source tree."""
    for name, fix in fixes.items():
        path = ROOT / fix["file"]
        count = len(pattern(fix).findall(path.read_text())) if path.exists() else 0
        if count != 1:
            yield f"the text of the fix {name} occurs {count} times in {fix['file']}"
        if not any(name in fault.get("without", []) for fault in faults):
            yield f"no bug uses the fix {name}"
    for fault in faults:
        name = fault["name"]
        yield from (
            f"{name}: there is no fix {fix}"
            for fix in fault.get("without", [])
            if fix not in fixes
        )
        if sum(other["name"] == name for other in faults) > 1:
            yield f"{name}: another bug has the same name"
        if sum(key in fault for key in DETECTORS) != 1:
            yield f"{name}: exactly one of {', '.join(DETECTORS)} is required"
        if not fault.keys() & {"without", "mutant"}:
            yield f"{name}: a patch or a mutant is required"
        if "mutant" in fault and fault.keys() & {"check", "check_server"}:
            yield f"{name}: only the simulator accepts a mutant"


def weave(fixes):
    """Returns the contents of the modified files, with each fix behind the switch."""
    woven = {SWITCH_FILE: (ROOT / SWITCH_FILE).read_text() + SWITCH}
    for name, fix in fixes.items():
        flag = f'static OFF: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| keepright_types::is_disabled("{name}"));'
        switch = f"(if {{ {flag} *OFF }} {{ {fix['instead']} }} else {{ "
        text = woven.get(fix["file"]) or (ROOT / fix["file"]).read_text()
        woven[fix["file"]], count = pattern(fix).subn(
            lambda found: found[1] + switch + found[2] + " })" + found[3], text
        )
        if count != 1:
            sys.exit(f"FAILED: the fix {name} overlaps with another one")
    return woven


def load():
    """Returns the fixes and the bugs. A bug's own patch becomes a fix with the name of the bug."""
    listed = tomllib.loads((Path(__file__).parent / "faults.toml").read_text())
    fixes = listed["fix"]
    for fault in listed["fault"]:
        if "file" in fault:
            if fault["name"] in fixes:
                sys.exit(f"FAILED: two patches have the name {fault['name']}")
            fixes[fault["name"]] = fault
            fault.setdefault("without", []).append(fault["name"])
    return fixes, listed["fault"]


def copy_tree(woven):
    """Updates the copy of the source tree. It writes only changed files, so Cargo rebuilds less."""
    obsolete = {path for path in (WORK / "tree").rglob("*") if path.is_file()}
    for folder, folders, files in os.walk(ROOT):
        folders[:] = [
            name for name in folders if name != "target" and not name.startswith(".")
        ]
        for path in (Path(folder, name) for name in files if name != ".git"):
            name = path.relative_to(ROOT).as_posix()
            content = woven[name].encode() if name in woven else path.read_bytes()
            copy = WORK / "tree" / name
            obsolete.discard(copy)
            if not copy.exists() or copy.read_bytes() != content:
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(content)
    for path in obsolete:
        path.unlink()


def used_seconds(process):
    """Returns the CPU time of a running process."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(") ")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def execute(command, without=(), seconds=None):
    """Runs a command in the copy with some fixes disabled. Returns its exit code and its output.

    The command is interrupted after `seconds` of CPU time, so that other work on the machine does
    not shorten a search.
    """
    environment = {
        **os.environ,
        "CARGO_TARGET_DIR": str(WORK / "target"),
        "KEEPRIGHT_WITHOUT": ",".join(without),
        "RUST_BACKTRACE": "0",
    }
    streams = {
        "stdout": subprocess.PIPE,
        "stderr": subprocess.STDOUT,
        "errors": "replace",
    }
    words = list(map(str, command))
    with subprocess.Popen(words, cwd=WORK / "tree", env=environment, **streams) as process:
        while True:
            try:
                output, _ = process.communicate(timeout=seconds and 0.2)
                return process.returncode, output
            except subprocess.TimeoutExpired:
                if used_seconds(process) >= seconds:
                    process.send_signal(signal.SIGINT)
                    seconds = None


def build(faults):
    """Builds only the programs that these bugs need."""
    programs = {
        PROGRAMS[key].name for fault in faults for key in fault.keys() & PROGRAMS
    }
    targets = [f"--bin={name}" for name in programs]
    if not targets:
        return
    code, output = execute(["cargo", "build", "--locked", *targets])
    if code != 0:
        sys.exit(f"{output}\nFAILED: the copy does not build")


class DetectorError(Exception):
    """A detector has neither passed nor found a bug, for example because of a wrong argument."""


@functools.cache
def run(command, without=(), seconds=None):
    """Runs a detector once. Returns the failure that it has found, or None, and its output."""
    code, output = execute(command, without, seconds)
    if "simulate" in command and "--mutant" in command:
        # With a mutant, the simulator itself passes only if a run fails.
        if "was not caught" in output:
            return None, output
        code = code or 1
    if code == 0 and re.search(r"^PASSED: ", output, re.MULTILINE):
        return None, output
    if code == 1 and "INCOMPLETE: no run has failed" in output:
        return None, output  # The explorer has used all of its time.
    found = code in DETECTIONS and re.search(DETECTIONS[code], output, re.MULTILINE)
    if not found:
        raise DetectorError(
            f"`{' '.join(map(str, command))}` exited with {code}:\n{output[-800:]}"
        )
    return " ".join(found[found.lastindex].split()), output


def variants(arguments):
    """Yields the arguments, and then those of the same plan with the following seeds. Any change to
    the server shifts the random delays of a recorded run, but its faults can still reach the bug."""
    yield arguments
    if plan := re.fullmatch(r"(.*--plan \D*)(\d+)(/.*)", arguments):
        for step in range(1, PLAN_SEEDS):
            yield f"{plan[1]}{int(plan[2]) + step}{plan[3]}"


def detect(fault, limits, seconds):
    """Runs a bug's detector with the bug. Returns the failure, or None, and the command that must
    pass without the bug. After a random search, that command repeats the run that has failed."""

    def run_with_bug(command, seconds=None):
        mutant = ("--mutant", fault["mutant"]) if "mutant" in fault else ()
        return run(command + mutant, tuple(fault.get("without", [])), seconds)

    if "promise" in fault:
        simulate = SERVER_CHECKER, "simulate", "--only", fault["promise"]
        search = *simulate, *fault.get("search", "").split(), *limits
        failure, output = run_with_bug(search, seconds)
        if not failure:
            return None, search
        found = re.search(r"To repeat .*?--plan (\S+)", output, re.DOTALL)
        if not found:
            raise DetectorError(f"the simulator has printed no plan:\n{output[-800:]}")
        command = *simulate, "--plan", found[1]
    elif "check" in fault:
        command = CHECKER, *fault["check"].split()
    else:
        for arguments in variants(fault["check_server"]):
            command = SERVER_CHECKER, *arguments.split()
            if run_with_bug(command)[0]:
                break
    return run_with_bug(command)[0], command


def verify(fault, limits, seconds):
    """Returns the verdict for one bug, and its details. An unexpected verdict is in upper case."""
    try:
        failure, command = detect(fault, limits, seconds)
        if "promise" in fault and not failure:
            return "not reached by these seeds", " ".join(map(str, command[1:]))
        failure_with_fix, _ = run(command)
    except DetectorError as error:
        return "ERROR", str(error)
    replay = " ".join(map(str, command))
    if failure_with_fix:
        return "FAILS WITH ITS FIX", f"{failure_with_fix}\n    {replay}"
    if not failure:
        return "NOT FOUND", replay
    if not re.search(fault.get("expect", ""), failure):
        if "promise" in fault:
            return "caught with another symptom", failure[:120]
        return "FOR ANOTHER REASON", failure
    return "caught", failure[:120]


def cpu_seconds():
    """Returns the CPU time of all commands that have finished."""
    times = os.times()
    return times.children_user + times.children_system


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--check",
        action="store_true",
        help="only check that each patch applies; do not build",
    )
    parser.add_argument(
        "--no-build",
        action="store_true",
        help="use the copy and the programs of the previous run",
    )
    parser.add_argument(
        "--skip",
        action="append",
        default=[],
        choices=DETECTORS,
        help="skip the bugs with this type of detector",
    )
    parser.add_argument(
        "--only",
        action="append",
        choices=DETECTORS,
        help="build and run only this type of detector",
    )
    parser.add_argument(
        "--seconds",
        type=int,
        default=40,
        help="simulate each bug with a promise for at most this CPU time",
    )
    parser.add_argument(
        "--seed",
        type=int,
        default=random.getrandbits(40),
        help="the first seed of the simulations (default: random)",
    )
    parser.add_argument("names", nargs="*", metavar="FAULT", help="run only these bugs")
    arguments = parser.parse_args()
    fixes, faults = load()
    wrong = list(problems(fixes, faults))
    wrong += [
        f"there is no fault {name}"
        for name in set(arguments.names) - {fault["name"] for fault in faults}
    ]
    if wrong:
        sys.exit(
            "\n".join(
                [
                    *wrong,
                    "FAILED: tests/regressions/faults.toml does not match the source tree",
                ]
            )
        )
    woven = weave(fixes)
    if arguments.check:
        return print(
            f"PASSED: all {len(fixes)} fixes of {len(faults)} bugs match the source tree"
        )
    if arguments.names:
        faults = [fault for fault in faults if fault["name"] in arguments.names]
    if arguments.only:
        faults = [fault for fault in faults if fault.keys() & arguments.only]
    if not faults:
        sys.exit("FAILED: none of these bugs has such a detector")
    if not arguments.no_build:
        copy_tree(woven)
        build([fault for fault in faults if not fault.keys() & arguments.skip])
    print(f"{'bug':34}   CPU s  result")
    limits = "--seed", arguments.seed, "--runs", 10**9, "--threads", 1
    verdicts = {}
    for fault in faults:
        name = fault["name"]
        began = cpu_seconds()
        skipped = fault.keys() & arguments.skip
        verdicts[name], details = (
            ("skipped", skipped.pop())
            if skipped
            else verify(fault, limits, arguments.seconds)
        )
        print(
            f"{name:34} {cpu_seconds() - began:7.2f}  {verdicts[name]}: {details}",
            flush=True,
        )
    totals = ", ".join(
        f"{count} {verdict}"
        for verdict, count in Counter(verdicts.values()).most_common()
    )
    unexpected = [name for name, verdict in verdicts.items() if verdict.isupper()]
    simulated = [verdicts[it["name"]] for it in faults if "promise" in it]
    if simulated and "promise" not in arguments.skip:
        found = sum(verdict.startswith("caught") for verdict in simulated)
        print(
            f"Simulations of {arguments.seconds} CPU s from seed {arguments.seed} "
            f"found {found} of {len(simulated)} bugs."
        )
        if 2 * found < len(simulated):
            sys.exit(f"FAILED: {totals}; the simulations must find half of their bugs")
    if unexpected:
        sys.exit(f"FAILED: {totals}; see {' '.join(unexpected)}")
    print(f"PASSED: {totals}")


if __name__ == "__main__":
    main()
