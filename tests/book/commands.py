#!/usr/bin/env python3
"""Runs the `check` and `keepright` commands of the README and the book.

    tests/book/commands.py DIRECTORY [--timeout SECONDS]

DIRECTORY contains both programs. Each page gets an empty working directory, and its commands run in
order. A command must succeed. A search or a server that is still running after the given
time is interrupted and reported as "started". Use a large --timeout to let the searches finish.

The operator pages name machines and directories that do not exist here. They run against a local
ensemble, with the replacements in `Ensemble.replacements`. tests/deploy/tour.sh runs the tutorial,
and the other scripts in tests/deploy test the packages, systemd, containers and Kubernetes.
"""

import argparse
import base64
import hashlib
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# Commands that cannot run here, with the reason.
SKIPPED = {
    "--hosts hosts.txt": "needs several machines; tests/distributed.rs tests this option",
    "--runs 1000000": "takes hours; tests/simulate.rs tests shards",
    "check merge": "needs the shards; tests/simulate.rs tests it",
}


def commands(page):
    """Yields the commands in the page's shell blocks that run one of the two programs."""
    for block in re.findall(r"^ *```sh\n(.*?)^ *```", page.read_text(), re.M | re.S):
        pattern = r"^(?:\w+=\S+ )?(?:check|keepright)\b(?:.*<<'END'\n(?s:.*?)^END$|.*)"
        for command in re.findall(pattern, textwrap.dedent(block), re.M):
            yield re.sub(r" +# .*", "", command)


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [listener.getsockname()[1] for listener in sockets]
    for listener in sockets:
        listener.close()
    return ports


def stop(process):
    """Interrupts a process group as Ctrl-C does, and kills whatever remains."""
    for number in (signal.SIGINT, signal.SIGKILL):
        try:
            os.killpg(process.pid, number)
            process.wait(20)
        except (ProcessLookupError, subprocess.TimeoutExpired):
            pass


def run(command, directory, timeout):
    """Returns the command's exit code, or None if it was interrupted, and its output."""
    with tempfile.TemporaryFile("w+") as output:
        process = subprocess.Popen(
            ["bash", "-o", "pipefail", "-c", command],
            cwd=directory,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            code = process.wait(timeout)
        except subprocess.TimeoutExpired:
            code = None
        stop(process)
        output.seek(0)
        return code, output.read()


class Ensemble:
    """Three servers with journals, a superuser and one znode."""

    def __init__(self, directory):
        self.directory = directory
        ports = free_ports(9)
        self.address = f"127.0.0.1:{ports[0]}"
        digest = base64.b64encode(hashlib.sha1(b"super:secret").digest()).decode()
        settings = "admin.enableServer=false\nreconfigEnabled=true\n"
        settings += f"DigestAuthenticationProvider.superDigest=super:{digest}\n"
        for n in range(3):
            settings += f"server.{n + 1}=127.0.0.1:{ports[3 + n]}:{ports[6 + n]};{ports[n]}\n"
        self.servers = []
        for n in (1, 2, 3):
            home = directory / f"server-{n}"
            home.mkdir(parents=True)
            (home / "myid").write_text(f"{n}\n")
            (home / "zoo.cfg").write_text(f"dataDir={home}\n{settings}")
            command = ["keepright", "server", "--config", "zoo.cfg", "--journal", "journal"]
            self.servers.append(
                subprocess.Popen(command, cwd=home, stderr=subprocess.DEVNULL, start_new_session=True)
            )

    def wait_until_healthy(self):
        for _ in range(120):
            if run(f"keepright status {self.address}", self.directory, 30)[0] == 0:
                return
            time.sleep(0.5)
        sys.exit("the ensemble did not become healthy")

    def prepare(self, work):
        """Creates the files that the operator pages assume, in the directory `work`."""
        self.wait_until_healthy()
        setup = f"""set -e
            keepright shell {self.address} set / example
            mkdir backup empty data
            keepright backup {self.directory}/server-1 backup/monday.tar.gz
            keepright restore backup/monday.tar.gz data
            echo 'digest super:secret' > super.txt && chmod 600 super.txt
            printf 'dataDir=standalone\\nclientPort={free_ports(1)[0]}\\n' > zoo.cfg
            echo admin.enableServer=false >> zoo.cfg"""
        code, output = run(setup, work, 120)
        if code != 0:
            sys.exit(f"cannot prepare the examples:\n{output}")

    def replacements(self):
        client, peer, election = free_ports(3)
        return [
            ("--dir /tmp/incident", "--dir incident"),
            ("/tmp/incident", str(self.directory)),
            ("/var/lib/keepright --to 0x500000012", "empty --to 0x100000002"),
            ("/var/lib/keepright-journal", "journal"),
            ("/var/lib/keepright", "data"),
            ("/tmp/trial", "data"),
            ("/backup/", "backup/"),
            ("one.example.org", self.address),
            ("status one", f"status {self.address}"),
            ("collector.example.org", "127.0.0.1"),
            # An observer, because this server never starts.
            ("10.0.0.4:2888:3888;2181", f"127.0.0.1:{peer}:{election}:observer;{client}"),
        ]

    def stop(self):
        for server in self.servers:
            stop(server)


def run_page(page, scratch, timeout):
    """Runs the commands of one page and returns the number of failures."""
    lines = list(commands(page))
    work = Path(tempfile.mkdtemp(dir=scratch))
    os.environ["TMPDIR"] = str(work)
    ensemble = Ensemble(work / "ensemble") if lines and page.parent.name == "operators" else None
    failures, code = 0, 0
    try:
        if ensemble:
            ensemble.prepare(work)
        for line in lines:
            label = f"{page.relative_to(ROOT)}: {line.splitlines()[0]}"
            reason = next((reason for part, reason in SKIPPED.items() if part in line), None)
            if "| jq" in line and not shutil.which("jq"):
                reason = "needs jq"
            if "--resume" in line and code is None:
                reason = "the previous search was interrupted before its first checkpoint"
            if reason:
                print(f"skipped  {label} ({reason})", flush=True)
                continue
            if ensemble:
                ensemble.wait_until_healthy()
                for old, new in ensemble.replacements():
                    line = line.replace(old, new)
            code, output = run(line, work, timeout)
            # A search with a time limit may end as INCOMPLETE.
            limited = code == 1 and "--max-time" in line and "INCOMPLETE" in output
            # Replaying a counterexample reports its violation.
            replayed = code == 1 and line.startswith("check replay") and "as recorded" in output
            if code in (0, None) or limited or replayed:
                print(f"{'started' if code is None else 'passed':8} {label}", flush=True)
            else:
                print(f"FAILED   {label}\nexit code {code}\n{output[-2000:]}", flush=True)
                failures += 1
    finally:
        if ensemble:
            ensemble.stop()
    return failures


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("programs", type=Path, help="the directory with check and keepright")
    parser.add_argument("--timeout", type=float, default=3, help="seconds per command")
    parser.add_argument("--page", default="", help="run only pages whose path contains this text")
    options = parser.parse_args()
    os.environ["PATH"] = f"{options.programs.resolve()}{os.pathsep}{os.environ['PATH']}"
    book = [page for part in ("protocol", "operators") for page in ROOT.glob(f"docs/src/{part}/*.md")]
    pages = [page for page in [ROOT / "README.md", *sorted(book)] if page.name != "tour.md"]
    pages = [page for page in pages if options.page in str(page.relative_to(ROOT))]
    with tempfile.TemporaryDirectory() as scratch:
        failures = sum(run_page(page, scratch, options.timeout) for page in pages)
    print(f"{failures} commands failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
