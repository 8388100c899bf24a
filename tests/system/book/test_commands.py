"""Runs the shell commands of the README, the book and the specification.

The commands of a page run in order, in one shell and an empty directory, and each must succeed.
They include the examples of the help texts in the command reference. A server is stopped when it is
ready, and a search is interrupted. To let the searches finish, pass a large --search-seconds.

The pages use fixed ports. If possible, each page therefore runs in its own network namespace.
Otherwise the pages run one after another, and the ports must be free.
"""

import contextlib
import functools
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from harness import ROOT, namespaces, packages
from harness.documents import code_blocks
from harness.process import background, output

HERE = Path(__file__).resolve().parent
TUTORIAL = ROOT / "docs/src/operators/tour.md"
# This page needs ZooKeeper, so replacement/test_runbook.py runs it.
RUNBOOK = ROOT / "docs/src/operators/zookeeper.md"
# These pages need Kubernetes, so the tests in cluster/ run them.
KUBERNETES = [ROOT / f"docs/src/operators/{it}.md" for it in ("kubernetes", "statefulset")]
# The book adds the help of a program to each of these pages.
HELP_PAGES = [ROOT / f"docs/src/reference/{it}.md" for it in ("check", "check-server", "keepright")]

# The commands that this test does not run, with the reason.
SKIPPED = {
    r"^(cargo|mvn|deploy/|models/|(python3 )?tests/)": "needs a build",
    r"^(apt|install|pip)\b|systemctl": "changes the system",
    r"^check prove\b": "needs a solver; .ci/run runs it",
    r"^keepright end-session\b": "needs the id of a session; see servers/test_tenants.py",
    r"^keepright history .*--follow": "never ends; see crates/cli/tests/server/history.rs",
    r"--preflight\b": "needs ZooKeeper; see replacement/test_preflight.py",
    r"^docker\b": "needs Docker; see deploy/test_release.py",
    r"^kubectl\b": "needs a cluster",
}
# A command that needs one of these programs is skipped if the program is missing.
OPTIONAL_PROGRAMS = ["curl", "jq", "nc"]

# The commands that run until they are stopped.
SERVER = r"keepright (server|cluster|shell \S+ watch)|check(-server)? (explore|replay .*--explore)"
# The commands that may take minutes.
SLOW = r"^(check|keepright bench)\b"
# The exceptions, which must finish because they write or read files, or cooperate with a process.
MUST_FINISH = r"--(save|results|checkpoint|resume|hosts)\b|^check-server (merge|explain)"

# The pages name machines and files that do not exist here. These replacements lead to the ones that
# `start_examples` in setup.sh creates.
REPLACEMENTS = {
    r"(?<= )/(backup|etc|tmp|usr|var)/": r"\1/",
    r"^(keepright (status|shell))$": r"\1 one",
    r"nc localhost": "nc one",
    r"(?<=[ /])(one|collector)(\.example\.org)?\b(?!\.)": "127.0.0.11",
    r",two\b": ",127.0.0.12",
    r",three\b": ",127.0.0.13",
    r"0x500000012": "0x100000002",
    # The ensemble is younger than ten minutes.
    r"^(keepright (shell|get|ls) .*--(at|from|to)) 10m": r"\1 $examples_zxid",
    r"0x100000042": "$examples_zxid",
    # The new server never starts, so it joins as an observer.
    r"10\.0\.0\.4:2888:3888": "127.0.0.14:2888:3888:observer",
    # The command needs a stopped server that has data, and there is no terminal.
    r"^keepright restore --config .*": r"\g<0> -DdataDir=survivor --yes",
    # According to the book, the reader first moves the old data aside.
    r"^keepright restore [^-\s]\S* ([^-\s]\S*)": r"rm -r \1/version-2 && \g<0>",
}


def is_complete(command):
    """Returns whether `command` has no open loop, here-document or continuation line."""
    parsed = subprocess.run(["bash", "-n"], input=command, capture_output=True, text=True)
    return not parsed.stderr and not command.endswith("\\\n")


def commands(page, programs):
    """Yields the commands in the page's shell blocks and in the examples of its help texts."""
    text = page.read_text()
    if page in HELP_PAGES:
        text += output(sys.executable, ROOT / "docs/command-help.py", programs / page.stem)
    for block in code_blocks(text, "sh"):
        command = ""
        for line in block.splitlines():
            command += re.sub(r" +# .*", "", line) + "\n"
            if is_complete(command):
                yield command.strip()
                command = ""
        assert not command, f"{page} has an incomplete command: {command}"
    for examples in re.findall(r"^Examples?:\n((?:  .*\n)+)", text, re.M):
        # Two spaces separate an example from its description.
        yield from (line.strip().split("  ")[0] for line in examples.splitlines())


def reason_to_skip(command):
    for pattern, reason in SKIPPED.items():
        if re.search(pattern, command):
            return reason
    for program in OPTIONAL_PROGRAMS:
        if program in command.split() and not shutil.which(program):
            return f"needs {program}"
    return None


def adapt(command):
    """Returns `command` with local names, and with the function of setup.sh that must run it."""
    for pattern, replacement in REPLACEMENTS.items():
        command = re.sub(pattern, replacement, command)
    if re.search(SERVER, command):
        return re.sub(SERVER, r"until_ready \g<0>", command)
    if command.startswith(("check replay", "check-server replay")):
        return f"expect_or_pass 'as recorded' {command}"
    if re.search(SLOW, command) and not re.search(MUST_FINISH, command):
        command = f"briefly {command}"
    if re.search(r"--max-(states|time)", command):
        command = f"expect_or_pass INCOMPLETE {command}"
    return command


def script(page, page_commands):
    """Returns a shell script that prints and runs the commands of one page."""
    # The tutorial creates everything that it needs, and runs unchanged.
    needs_examples = page != TUTORIAL and page.parent.name in ("operators", "reference")
    lines = [f". {shlex.quote(str(HERE / 'setup.sh'))}", "start_examples" if needs_examples else ""]
    for command in page_commands:
        lines.append(f"echo {shlex.quote('$ ' + command)}")
        if reason := reason_to_skip(command):
            lines.append(f"echo {shlex.quote(f'skipped: {reason}')}")
            continue
        if needs_examples and not command.startswith("check"):
            lines.append("wait_until_healthy")
        # `set -e` ignores a failure on the left of `&&`, so test the exit code explicitly.
        lines += [command if page == TUTORIAL else adapt(command), "test $? = 0"]
    if page == TUTORIAL:
        # Only the value that was restored from the backup appears on a line of its own.
        lines += ['test "$(grep -cx again output)" = 1', "test ! -e tour"]
    return "\n".join(lines)


def run_page(page, programs, seconds):
    page_commands = list(commands(page, programs))
    variables = {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "TMPDIR": os.getcwd(),
        "SEARCH_SECONDS": str(seconds),
    }
    command = ["bash", "-euo", "pipefail", "-c", script(page, page_commands)]
    with background(*command, log="output", env=variables, start_new_session=True) as shell:
        try:
            code = shell.wait(300 + seconds * len(page_commands))
        except subprocess.TimeoutExpired:
            code = "timeout"
        finally:
            # Also kill the servers that the shell has started.
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
    text = Path("output").read_text()
    last_command = text[text.rfind("\n$ ") + 1 :]
    assert code == 0, f"{last_command}\nThe whole output is in {os.getcwd()}/output."


def pages():
    """Returns the pages with commands. The command reference takes longest, so it comes first."""
    found = [ROOT / "README.md", *ROOT.glob("docs/src/**/*.md"), *ROOT.glob("spec/**/*.md")]
    for page in [RUNBOOK, *KUBERNETES]:
        found.remove(page)
    found = [page for page in found if re.search(r"(?m)```sh$|^Examples?:$", page.read_text())]
    return sorted(found + HELP_PAGES, key=lambda page: (page.parent.name != "reference", page))


@pytest.mark.quick
@pytest.mark.usefixtures("check", "check_server")
@pytest.mark.parametrize("page", pages(), ids=lambda page: str(page.relative_to(ROOT)))
def test_page(page, keepright, options):
    body = functools.partial(run_page, page, Path(keepright).parent, options.search_seconds)
    if namespaces.are_available():
        namespaces.isolated(body)
    else:
        with packages.locked("ports"):
            body()
