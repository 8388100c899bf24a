"""Starts Apache ZooKeeper with each configuration in crates/server/src/config/tests/as_zookeeper.txt, and
compares the result with that file."""

import contextlib
import json
import re
import socket
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from harness import ROOT
from harness.ensemble import free_ports, zookeeper_command

LIST = ROOT / "crates/server/src/config/tests/as_zookeeper.txt"
USUAL = {
    "tickTime": "2000",
    "initLimit": "10",
    "syncLimit": "5",
    "dataDir": "DIR",
    "clientPort": "2181",
    "clientPortAddress": "127.0.0.1",
}
PORTS = ["2181", "2182", "2281", "2888", "2889", "2890", "3888", "3889", "3890"]
# A process that has been idle for this number of seconds counts as started.
LIMIT = 10
STEP = 0.2


def is_busy(pid):
    """Return whether a thread of the process needs the CPU or the disk."""
    states = []
    for file in Path(f"/proc/{pid}/task").glob("*/stat"):
        with contextlib.suppress(OSError):
            states.append(file.read_text().rpartition(") ")[2][:1])
    return "R" in states or "D" in states


def wait_idle(server, seconds, is_done=lambda: False):
    """Wait until a process ends, or has been idle for a total time. A busy machine slows Java."""
    for _ in range(int(300 / STEP)):
        if seconds <= 0 or server.poll() is not None or is_done():
            return
        time.sleep(STEP)
        seconds -= 0 if is_busy(server.pid) else STEP
    pytest.fail("ZooKeeper is still busy after five minutes")


def responses(port):
    for host in ["127.0.0.1", "::1"]:
        try:
            with socket.create_connection((host, port), 2) as connection:
                connection.sendall(b"srvr")
                if connection.recv(1):
                    return True
        except OSError:
            pass
    return False


def starts(row):
    """Return whether ZooKeeper starts with a row's `myid` and lines, each given as JSON."""
    my_id, end = json.JSONDecoder().raw_decode(row)
    text = json.loads(row[end:])
    usual = [
        f"{key}={value}"
        for key, value in USUAL.items()
        if not re.search(key + "(?![A-Za-z])", text)
    ]
    text = "\n".join([text, *usual, ""]).replace(
        "ALL", "server.1=ONE\nserver.2=TWO\nserver.3=THREE"
    )
    for name, last in [("ONE", 8), ("TWO", 9), ("THREE", 10)]:
        text = text.replace(name, f"127.0.0.1:{2880 + last}:{3880 + last}")
    ports = dict(zip(PORTS, free_ports(len(PORTS))))
    text = re.sub("|".join(PORTS), lambda port: str(ports[port[0]]), text)
    with tempfile.TemporaryDirectory() as directory:
        config = Path(directory, "zoo.cfg")
        config.write_bytes(text.replace("DIR", directory).encode())
        if my_id is not None:
            Path(directory, "myid").write_bytes(my_id.encode())
        java = zookeeper_command("3.9", "-Dzookeeper.admin.enableServer=false")
        server = subprocess.Popen(
            [*java, str(config)],
            cwd=directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        try:
            wait_idle(server, LIMIT, lambda: responses(ports["2181"]))
            # ZooKeeper serves on its plain port before it checks the settings of the secure one.
            wait_idle(server, 3)
            return server.poll() is None
        finally:
            server.kill()
            server.wait()


def rows():
    lines = enumerate(LIST.read_text(encoding="utf-8").splitlines(), 1)
    return [
        pytest.param(line, id=f"line{number}") for number, line in lines if line and line[0] != "#"
    ]


@pytest.mark.parametrize("line", rows())
def test_zookeeper_behaves_as_recorded(line):
    expected, _, row = line.split(maxsplit=2)
    assert starts(row) == (expected == "starts")
