"""Prints the help of a program and of all its commands as Markdown. Usage: command-help.py PROGRAM"""

import os
import re
import subprocess
import sys
from pathlib import Path

PROGRAM = Path(sys.argv[1])
os.environ["COLUMNS"] = "100"


def output(*arguments):
    # Without a terminal, the width of the text depends only on COLUMNS.
    done = subprocess.run(
        [PROGRAM, *arguments], input="", capture_output=True, text=True, check=True
    )
    return "\n".join(line.rstrip() for line in done.stdout.splitlines())


def commands(text):
    """Returns the names of the commands that a help text lists."""
    listed = "".join(
        re.findall(
            r"(?m)^(?:Commands|(?!Global|Exit)\w+ [\w ]+):\n((?:  [a-z][\w-]*  .*\n?(?:    .*\n?)*)+)",
            text,
        )
    )
    return [name for name in re.findall(r"(?m)^  (\S+)", listed) if name != "help"]


def print_help(*words):
    text = output(*words, "--help")
    if "--help-all" in text:
        text = output(*words, "--help-all")
    if words:
        # The help of the program lists them once.
        text = re.sub(
            r"(?m)^Global options:\n(?:(?:  .*)?\n)*(?:  .*\Z)?", "", text
        ).rstrip()
        print(f"#{'#' * len(words)} `{PROGRAM.stem} {' '.join(words)}`\n")
    print(f"```text\n{text}\n```\n")
    # The shell has a parser of its own.
    is_shell = words == ("shell",)
    names = commands(output("shell", "help") if is_shell else text)
    assert names or (words and not is_shell), "the help lists no commands"
    for name in names:
        print_help(*words, name)


print_help()
