"""Runs the book's shell commands unchanged. This module takes the place of systemd."""

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from hosts import KEEPRIGHT, LIMIT_S, ZOOKEEPER

from harness import ROOT
from harness.documents import code_blocks

PAGE = ROOT / "docs/src/operators/zookeeper.md"
FUNCTIONS = "Before you begin"
# The sections that lead to each kind of server.
PROCEDURES = {
    KEEPRIGHT: ["Step 1: Check the hosts", "Step 2: Replace the servers"],
    ZOOKEEPER: ["Rolling back"],
}
SERVICES = {"zookeeper": ZOOKEEPER, "keepright": KEEPRIGHT}
# The shell passes each privileged command to the test, and waits until it is done.
SUDO = 'sudo() { echo "sudo $*"; read -r; }\n'


def follow(servers, kind, after_each_host):
    """Replace all servers by `kind`, and call a function after each replacement."""
    for title in PROCEDURES[kind]:
        for block in sections()[title]:
            run_block(servers, block, after_each_host)
    assert set(servers.kinds.values()) == {kind}


def sections():
    """Return the shell blocks of each section that has some."""
    parts = [part.split("\n", 1) for part in re.split(r"\n##+ ", PAGE.read_text())]
    return {title: blocks for title, text in parts if (blocks := code_blocks(text, "sh"))}


def sudo(servers, sid, command):
    running = servers.kinds[sid] if sid in servers.processes else None
    match command:
        # With `--now`, these would not affect a service that has only an init script.
        case ["systemctl", "enable" | "disable", name] if name in SERVICES:
            pass
        case ["systemctl", "stop", name] if SERVICES[name] == running:
            servers.stop(sid)
        case ["systemctl", "start", "zookeeper"] if not running:
            servers.start(sid, ZOOKEEPER)
        # The unit has Type=notify, so a blocking start would wait for a quorum.
        case ["systemctl", "start", "--no-block", "keepright"] if not running:
            servers.start(sid, KEEPRIGHT)
        case _:
            raise AssertionError(f"unexpected on server {sid} of {servers}: {command}")


def run_on_host(servers, sid, block):
    variables = {
        "PATH": f"{Path(servers.binary).parent}:{os.environ['PATH']}",
        "HOSTS": servers.hosts,
        "CONFIG": servers.config(sid),
        "DATA": servers.home(sid),
        "LOGS": servers.home(sid),
    }
    script = "".join([SUDO, *sections()[FUNCTIONS], block])
    command = [*servers.network.inside(sid), "timeout", str(LIMIT_S), "bash", "-euc", script]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, env=variables, **pipes) as shell:
        for line in shell.stdout:
            print(f"{sid}: {line}", end="")
            if line.startswith("sudo "):
                sudo(servers, sid, line.split()[1:])
                print(file=shell.stdin, flush=True)
    assert shell.returncode == 0, f"this failed on server {sid} of {servers}:\n{block}"


def run_block(servers, block, after_each_host):
    match block.splitlines()[0]:
        case "# On one host:":
            run_on_host(servers, 1, block)
        case "# On one host at a time:":
            for sid in servers.leader_last():
                run_on_host(servers, sid, block)
                after_each_host()
        case "# On all hosts at the same time:":
            with ThreadPoolExecutor(len(servers.ids)) as pool:
                list(pool.map(lambda sid: run_on_host(servers, sid, block), servers.ids))
        case _:
            raise AssertionError(f"the first line must state where this runs:\n{block}")
