"""Runs the shell commands of the runbook unchanged, under a checked load."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from hosts import Hosts, cheap_zookeeper
from mixed import KEEPRIGHT, ZOOKEEPER
from test_migration import LIMIT_S, Load

from harness import ROOT
from harness.documents import code_blocks

RUNBOOK = ROOT / "docs/src/operators/migration.md"
# The sections in the order in which they run, and the kind of all servers after each.
PROCEDURE = [
    ("Step 1: Prepare the hosts", ZOOKEEPER),
    ("Step 2: Replace the servers", KEEPRIGHT),
    ("Rolling back", ZOOKEEPER),
    ("Step 2: Replace the servers", KEEPRIGHT),
    ("Step 3: Finalize", KEEPRIGHT),
]
SERVICES = {"zookeeper": ZOOKEEPER, "keepright": KEEPRIGHT}
# The shell passes each privileged command to the test, and waits until it is done.
SUDO = 'sudo() { echo "sudo $*"; read -r; }\n'


@pytest.fixture
def zookeeper():
    return cheap_zookeeper("3.9")


def sections():
    """Return the shell blocks of each section that has some."""
    parts = [part.split("\n", 1) for part in RUNBOOK.read_text().split("\n## ")]
    return {title: blocks for title, text in parts if (blocks := code_blocks(text, "sh"))}


def sudo(servers, sid, command):
    running = servers.kinds[sid] if sid in servers.processes else None
    match command:
        case ["systemctl", "disable", "--now", name] if SERVICES[name] == running:
            servers.stop(sid)
        case ["systemctl", "enable", "--now", name] if not running:
            servers.kinds[sid] = SERVICES[name]
            servers.start(sid)
        case ["systemctl", "restart", name] if SERVICES[name] == running:
            servers.replace(sid, running)
        case _:
            raise AssertionError(f"unexpected on server {sid} of {servers}: {command}")


def run_on_host(servers, sid, block):
    variables = {
        "PATH": f"{Path(servers.binary).parent}:{os.environ['PATH']}",
        "HOSTS": servers.hosts,
        "ID": str(sid),
        "CONFIG": servers.config(sid),
        "DATA": servers.home(sid),
        "LOGS": servers.home(sid),
        "AUTH": os.path.abspath("super.txt"),
    }
    command = [*servers.network.inside(sid), "timeout", str(LIMIT_S), "bash", "-euc", SUDO + block]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, env=variables, **pipes) as shell:
        for line in shell.stdout:
            print(f"{sid}: {line}", end="")
            if line.startswith("sudo "):
                sudo(servers, sid, line.split()[1:])
                print(file=shell.stdin, flush=True)
    assert shell.returncode == 0, f"this failed on server {sid} of {servers}:\n{block}"


def run_block(servers, block):
    match block.splitlines()[0]:
        case "# On one host:":
            run_on_host(servers, 1, block)
        case "# On one host at a time:":
            for sid in sorted(servers.ids, key=lambda sid: servers.mode(sid) == "leader"):
                run_on_host(servers, sid, block)
        case "# On all hosts at the same time:":
            with ThreadPoolExecutor(len(servers.ids)) as pool:
                list(pool.map(lambda sid: run_on_host(servers, sid, block), servers.ids))
        case _:
            raise AssertionError(f"the first line must state where this runs:\n{block}")


@pytest.mark.ci
def test_the_procedure_includes_all_commands():
    assert set(sections()) == {title for title, _ in PROCEDURE}


@pytest.mark.namespaces
@pytest.mark.parametrize("whitelist", ["srvr", "srvr, mntr, hash"], ids=["default", "hash"])
def test_runbook(keepright, zookeeper, whitelist):
    servers = Hosts(keepright, zookeeper, "ZZZ", [f"4lw.commands.whitelist={whitelist}"]).started()
    Path("super.txt").touch(0o600)
    Path("super.txt").write_text("digest super:secret\n")
    load = Load(servers, pause_ms=300, curator=False)
    load.wait_for_progress()
    for title, kind in PROCEDURE:
        for block in sections()[title]:
            run_block(servers, block)
        assert str(servers) == kind * 3
        load.wait_for_progress()
    assert not servers.migration_status()["next_step"], "a rollback is still reported as safe"
    load.check()
