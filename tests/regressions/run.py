#!/usr/bin/env python3
"""Shows that the simulation finds each past fault of faults.toml where its fix is taken out, and nothing where it is not.

The tree is copied to target/regressions. In that copy each fix stands behind a switch, the variable KEEPRIGHT_FAULT, so one build
serves all faults. The tree itself is never changed. Needs Python 3.11.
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
# Every crate with a fix sees this one.
SWITCH_FILE = "src/types/lib.rs"
SWITCH = """
/// Whether one of these faults is switched on.
pub fn has_fault(names: &[&str]) -> bool {
    static FAULT: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    names.contains(&FAULT.get_or_init(|| std::env::var("KEEPRIGHT_FAULT").unwrap_or_default()).as_str())
}
"""


def parts(fix):
    """The text before the expression that is the fix, that expression, and the text after it."""
    marked = re.fullmatch("(.*)«(.*)»(.*)", fix["text"], re.DOTALL)
    return marked.groups() if marked else ("", fix["text"], "")


def pattern(fix):
    """What finds a fix, however its lines are broken."""
    groups = (r"\s*".join(map(re.escape, re.split(r"\s+", part))) for part in parts(fix))
    return re.compile("".join(f"({group})" for group in groups))


def problems(fixes, faults):
    """What the list says and the tree does not have."""
    for name, fix in fixes.items():
        count = len(pattern(fix).findall((ROOT / fix["file"]).read_text()))
        if count != 1:
            yield f"the text of the fix {name} stands {count} times in {fix['file']}"
        if not any(name in fault.get("without", []) for fault in faults):
            yield f"no fault is without the fix {name}"
    incidents = (ROOT / "tests/simulation/incidents/mod.rs").read_text()
    for fault in faults:
        name = fault["name"]
        yield from (f"{name}: there is no fix {fix}" for fix in fault.get("without", []) if fix not in fixes)
        if "incident" in fault and f'"{fault["incident"]}"' not in incidents:
            yield f"{name}: there is no incident {fault['incident']}"
        if "incident" not in fault:
            file, test = fault["test"].split("::")
            if not re.search(rf"(fn|def) {test}\(", (ROOT / file).read_text()):
                yield f"{name}: {file} has no test {test}"


def weave(fixes, faults):
    """The files that are changed, each with its fixes behind the switch."""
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
    """Copies the tree, but for what the copy has already, and builds the simulation there."""
    for folder, folders, files in os.walk(ROOT):
        folders[:] = [name for name in folders if name != "target" and not name.startswith(".")]
        for path in (Path(folder, name) for name in files if name != ".git"):
            name = path.relative_to(ROOT).as_posix()
            content = woven[name].encode() if name in woven else path.read_bytes()
            copy = WORK / "tree" / name
            if not copy.exists() or copy.read_bytes() != content:
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(content)
    command = "cargo build --locked -p keepright-simulation".split()
    built = subprocess.run([*command, "--target-dir", WORK / "target"], cwd=WORK / "tree", capture_output=True, text=True)
    if built.returncode != 0:
        sys.exit(f"{built.stderr}\nFAILED: the copy does not build")


def simulate(fault, is_on):
    """Makes the run of a fault. Returns whether it has passed, its last line, and the seconds."""
    command = [PROGRAM, "--seed", str(fault.get("seed", 1)), "--incident", fault["incident"]]
    if is_on and "mutant" in fault:
        command += ["--mutant", fault["mutant"]]
    environment = {**os.environ, "KEEPRIGHT_FAULT": fault["name"] if is_on else ""}
    began = time.monotonic()
    run = subprocess.run(command, env=environment, capture_output=True, text=True)
    lines = (run.stdout or run.stderr).splitlines() or [""]
    return run.returncode == 0, lines[-1].removeprefix("FAILED: "), time.monotonic() - began


def judge(fault):
    """Prints the row of a fault, and says whether it is as the list says."""
    if "incident" not in fault:
        print(f"{fault['name']:34} {'':14}not simulated ({fault['outside']}): {fault['test']}")
        return True
    is_sound, said, seconds = simulate(fault, False)
    if not is_sound:
        verdict = "FAILS WITH ITS FIX: "
    else:
        has_passed, said, seconds = simulate(fault, True)
        verdict = "NOT FOUND: " if has_passed else "" if re.search(fault["says"], said) else "FOR ANOTHER REASON: "
    print(f"{fault['name']:34} {fault.get('seed', 1):4} {seconds:7.2f}  {verdict}{said[:120]}", flush=True)
    return not verdict


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="build nothing: only look whether each fix, incident and test is there")
    parser.add_argument("names", nargs="*", metavar="FAULT", help="only these faults")
    arguments = parser.parse_args()
    listed = tomllib.loads((Path(__file__).parent / "faults.toml").read_text())
    fixes, faults = listed["fix"], listed["fault"]
    wrong = list(problems(fixes, faults))
    wrong += [f"there is no fault {name}" for name in set(arguments.names) - {fault["name"] for fault in faults}]
    if wrong:
        sys.exit("\n".join([*wrong, "FAILED: tests/regressions/faults.toml does not fit"]))
    woven = weave(fixes, faults)
    if arguments.check:
        return print(f"PASSED: {len(fixes)} fixes of {len(faults)} faults are where the list says")
    build(woven)
    print(f"{'fault':34} seed seconds  what the judge said")
    faults = [fault for fault in faults if fault["name"] in arguments.names or not arguments.names]
    missed = [fault["name"] for fault in faults if not judge(fault)]
    if missed:
        sys.exit(f"FAILED: {', '.join(missed)}")
    found = sum("incident" in fault for fault in faults)
    print(f"PASSED: {found} faults are found; {len(faults) - found} lie outside the simulation")


if __name__ == "__main__":
    main()
