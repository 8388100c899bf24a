#!/usr/bin/env python3
"""Counts the production code. Fails on a misplaced platform call."""

import re
import sys
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SOURCES = ["src", "crates/*/src", "models/*/src"]
PLATFORM_CALL = r'\b(?:std::os|nix|rustix|libc|unix|windows(?:_sys)?)::\w*|\btarget_os\b|"/(?:proc|sys)/'
KEYWORDS = set(
    "Self const else enum fn for if impl in let loop match mod mut pub return self struct use "
    "while".split()
)


def read_modules():
    """Returns the text without tests of each module, whose key is (crate directory, names...)."""
    modules = {}
    for file in sorted(
        it for folder in SOURCES for it in ROOT.glob(f"{folder}/**/*.rs")
    ):
        if re.search(
            r"/(tests|testing|simulation)/|/(tests|testing)\.rs",
            str(file.relative_to(ROOT)),
        ):
            continue
        crate = next(
            folder for folder in file.parents if (folder / "Cargo.toml").exists()
        )
        names = file.relative_to(crate / "src").with_suffix("").parts
        key = (
            str(crate.relative_to(ROOT)),
            *(it for it in names if it not in ("lib", "mod")),
        )
        text = re.split(
            r"\n#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{", file.read_text()
        )[0]
        modules[key] = re.sub(r"#\[cfg\(test\)\]\n.*mod \w+;", "", text)
    return modules


def repeated_lines(modules, normalize):
    """Counts the lines of code in later copies of six consecutive lines, after `normalize`."""
    seen, count = set(), 0
    for text in modules.values():
        lines, repeated = (
            [normalize(it) for it in re.findall(r"(?m)^ *(?!//)(\S.*)", text)],
            set(),
        )
        for start in range(len(lines) - 5):
            run = tuple(lines[start : start + 6])
            if run in seen:
                repeated.update(range(start, start + 6))
            seen.add(run)
        count += len(repeated)
    return count


def without_names(line):
    """Replaces each name and literal in a line with the same placeholder."""
    return re.sub(
        r'"[^"]*"|\w+', lambda word: word[0] if word[0] in KEYWORDS else "x", line
    )


def main():
    modules, lines, code = read_modules(), Counter(), Counter()
    for (crate, *_), text in modules.items():
        lines[crate] += text.count("\n")
        code[crate] += len(re.findall(r"(?m)^ *(?!//)\S", text))
    for crate, count in code.most_common():
        print(f"{count:7} lines of code, {lines[crate]:6} with comments  {crate}")
    print(f"{code.total():7} lines of code in total")
    print(f"{repeated_lines(modules, str):7} of them are in repeated runs of six lines")
    print(
        f"{repeated_lines(modules, without_names):7} if names and literals are ignored"
    )
    problems = [
        f"{'/'.join(key)} uses {call}; move that code to crates/platform"
        for key, text in modules.items()
        if not "/".join(key).startswith(("crates/platform", "crates/server/platform"))
        for call in re.findall(PLATFORM_CALL, text)
    ]
    sys.exit("\n".join(problems) or 0)


if __name__ == "__main__":
    main()
