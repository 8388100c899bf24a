#!/usr/bin/env python3
"""Measures how many random mutants of Zab the default `check` catches.

cargo-mutants lists the mutants. A build for each of them would take hours, so this script copies the
source tree as run.py does, and puts all drawn mutants behind a run-time switch. Requires Python 3.11
and `cargo install --locked cargo-mutants`.
"""

import argparse
import json
import random
import re
import subprocess
import sys
from collections import Counter, defaultdict

from run import CHECKER, ROOT, SWITCH, SWITCH_FILE, WORK, copy_tree, execute

# The number of mutants that are drawn for each one that is needed. Some do not compile.
OVERSAMPLING = 1.5


def listed():
    """Returns all mutants of the package, apart from those that .cargo/mutants.toml excludes."""
    command = ["cargo", "mutants", "--list", "--json", "--package", "keepright-zab"]
    output = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE)
    return [it for it in json.loads(output.stdout) if it["function"]]


def offset(text, position):
    """Converts a line and a column, which start at 1, to an index."""
    lines = text.splitlines(keepends=True)
    return sum(map(len, lines[: position["line"] - 1])) + position["column"] - 1


def body(text, mutant):
    """Returns the indices of the start and the end of the block of a mutant's function."""
    span = mutant["function"]["span"]
    start, end = offset(text, span["start"]), offset(text, span["end"])
    signature = re.compile(r"^\s*(pub\S* )?(const )?fn ", re.MULTILINE)
    return text.index(
        "{", signature.search(text, text.rfind("\n", 0, start)).end()
    ), end


def mutated(text, mutant, start, end):
    """Returns the text from `start` to `end` with a mutant applied."""
    first, last = (offset(text, mutant["span"][it]) for it in ("start", "end"))
    return f"{text[start:first]} {mutant['replacement']} {text[last:end]}"


def weave(mutants):
    """Returns the modified files, and for each line of a mutated body the number of its mutant."""
    functions = defaultdict(lambda: defaultdict(list))
    for number, mutant in mutants.items():
        text = (ROOT / mutant["file"]).read_text()
        functions[mutant["file"]][body(text, mutant)].append(number)
    woven = {SWITCH_FILE: (ROOT / SWITCH_FILE).read_text() + SWITCH}
    owners = {}
    for file, bodies in functions.items():
        text = (ROOT / file).read_text()
        result, done = "", 0
        for (start, end), numbers in sorted(bodies.items()):
            result += text[done:start] + "{\n"
            for number in numbers:
                first = result.count("\n") + 1
                flag = f'static OFF: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| keepright_types::is_disabled("{number}"));'
                block = mutated(text, mutants[number], start, end)
                result += f"if {{ {flag} *OFF }} {{ return {block}; }}\n"
                lines = range(first, result.count("\n") + 1)
                owners.update({(file, line): number for line in lines})
            result += text[start:end] + "}"
            done = end
        woven[file] = result + text[done:]
    return woven, owners


def errors():
    """Compiles Zab in the copy, and returns the places that each error names."""
    command = (
        "cargo check --locked -p keepright-zab --features mutants --message-format json"
    )
    code, output = execute(command.split())
    messages = (
        json.loads(line) for line in output.splitlines() if line.startswith("{")
    )
    found = [
        [(span["file_name"], span["line_start"]) for span in it["message"]["spans"]]
        for it in messages
        if it["reason"] == "compiler-message" and it["message"]["level"] == "error"
    ]
    if code != 0 and not found:
        sys.exit(f"{output}\nFAILED: the copy does not build")
    return [places for places in found if places]


def alone(mutant):
    """Returns the file of a mutant with only that mutant, and without a switch."""
    text = (ROOT / mutant["file"]).read_text()
    return {mutant["file"]: mutated(text, mutant, 0, len(text))}


def viable(drawn):
    """Returns the numbers of the mutants that compile behind the switch, and of those that compile
    only without it. The switch needs one type for both results, and cannot be in a constant."""
    switched = {}
    separate = set()
    for number, mutant in drawn.items():
        text = (ROOT / mutant["file"]).read_text()
        start = offset(text, mutant["function"]["span"]["start"])
        if not re.search(r"-> .*impl |const fn ", text[start : body(text, mutant)[0]]):
            switched[number] = mutant
            continue
        copy_tree(alone(mutant))
        if not errors():
            separate.add(number)
    while True:
        woven, owners = weave(switched)
        copy_tree(woven)
        found = errors()
        if not found:
            return set(switched), separate
        broken = {owners[it] for places in found for it in places if it in owners}
        if not broken:
            sys.exit(f"FAILED: no mutant explains the errors at {found}")
        switched = {key: it for key, it in switched.items() if key not in broken}


def build(woven):
    copy_tree(woven)
    code, output = execute(["cargo", "build", "--locked", "--bin=check"])
    if code != 0:
        sys.exit(f"{output}\nFAILED: the copy does not build")


def verdict(without):
    """Runs the default check, and returns its verdict and its last line."""
    code, output = execute([CHECKER], without)
    last = output.strip().splitlines()[-1]
    if code == 0:
        # A survivor with the usual number of states has probably changed no run.
        return "survives", last.rpartition("; ")[2]
    return ("caught" if last.startswith("FAILED") else "not passed"), last[:120]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=random.getrandbits(32))
    parser.add_argument("--count", type=int, default=100, help="viable mutants to draw")
    parser.add_argument("--skip", type=int, default=0, help="omit the first of them")
    parser.add_argument("--only", type=int, nargs="*", help="run only these numbers")
    arguments = parser.parse_args()

    everything = listed()
    random.Random(arguments.seed).shuffle(everything)
    needed = arguments.skip + arguments.count
    drawn = dict(enumerate(everything[: int(OVERSAMPLING * needed) + 10]))
    switched, separate = viable(drawn)
    numbers = sorted(switched | separate)[arguments.skip : needed]
    numbers = [it for it in numbers if it in (arguments.only or numbers)]
    print(
        f"Seed {arguments.seed}: {len(numbers)} of {len(everything)} mutants, in {WORK}"
    )

    build(weave({it: drawn[it] for it in switched})[0])
    result, details = verdict(())
    if result != "survives":
        sys.exit("FAILED: the check does not pass without a mutant")
    print(f"Without a mutant: {details}", flush=True)
    totals = Counter()
    for number in sorted(numbers, key=lambda it: it in separate):
        if number in separate:
            build(alone(drawn[number]))
        result, details = verdict((str(number),))
        totals[result] += 1
        print(f"{number:4} {result:10} {drawn[number]['name']}  {details}", flush=True)
    print(", ".join(f"{count} {result}" for result, count in totals.most_common()))


if __name__ == "__main__":
    main()
