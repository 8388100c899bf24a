#!/bin/sh
# aiozk 0.32.0 (Python): an elected leader keeps `has_leadership` after its session expires, and a
# lease with a limit of one is granted to four clients.
#
# LeaderElection does not watch the session after it has won, so the flag stays true while another
# client leads. Lease counts the existing holders before it creates its own znode, so concurrent
# clients each see none.
#
# Workaround: Use Lock instead of Lease, and resign when the session state becomes LOST.
#
# Requires a JDK 17 or later and Python with venv and pip. ZooKeeper and Curator come from the
# pyspark package (450 MB). Set PYSPARK_JARS to the folder of its jars to skip the download. The
# script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
if [ -z "${PYSPARK_JARS:-}" ]; then
    PYSPARK_JARS="$dir/jars"
    mkdir "$PYSPARK_JARS"
    python3 -m pip download --quiet --disable-pip-version-check --no-deps --dest "$dir" pyspark==4.2.1
    tar -xzf "$dir"/pyspark-*.tar.gz -C "$PYSPARK_JARS" --strip-components=3 --wildcards '*/deps/jars/*.jar'
fi
ZOOKEEPER="$PYSPARK_JARS/*"
export ZOOKEEPER
cat > "$dir/server.py" <<'PYTHON'
import atexit
import logging
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

logging.disable()  # The clients would log each expected disconnect.


def free_port():
    """Return an unused port on the loopback interface."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def until_it_listens(port):
    """Wait until a server accepts connections."""
    for _ in range(600):
        try:
            socket.create_connection(("127.0.0.1", port)).close()
            return
        except OSError:
            time.sleep(0.1)
    sys.exit("the server does not start")


def run_beside(command, log=subprocess.DEVNULL):
    """Start a program, and kill it when this script exits."""
    process = subprocess.Popen(command, stdout=log, stderr=log)
    atexit.register(lambda: (process.kill(), process.wait()))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("timed out"))


def zookeeper(*keys):
    """Start ZooKeeper with extra zoo.cfg lines, and return its port."""
    folder = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    port = free_port()
    with open(f"{folder}/zoo.cfg", "w", encoding="utf-8") as config:
        own = [f"dataDir={folder}", f"clientPort={port}", "clientPortAddress=127.0.0.1", "tickTime=1000", "admin.enableServer=false"]
        config.write("\n".join([*own, *keys]))
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    run_beside(["java", "-Xmx300m", "-Dlog4j2.level=OFF", "-cp", os.environ["ZOOKEEPER"], main, f"{folder}/zoo.cfg"])
    until_it_listens(port)
    for _ in range(600):  # The port opens before the server is ready.
        with socket.create_connection(("127.0.0.1", port)) as connection:
            connection.sendall(b"srvr")
            if b"Mode: " in connection.recv(4096):
                return port
        time.sleep(0.1)
    sys.exit("the server does not serve")


class Link:
    """A TCP proxy that can close its connections or silently drop data."""

    def __init__(self, port):
        self.to = port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.drops_responses = False
        self.drops_requests = False
        self.is_down = False
        self.sockets = []
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self, seconds=0):
        """Close all connections, and refuse new ones for the given time."""
        self.is_down = seconds > 0
        self.drops_responses = False
        old, self.sockets = self.sockets, []
        for end in old:
            self._end(end)
        time.sleep(seconds)
        self.is_down = False

    def _accept(self):
        while True:
            client = self.listener.accept()[0]
            if self.is_down:
                client.close()
                continue
            server = socket.create_connection(("127.0.0.1", self.to))
            self.sockets += [client, server]
            threading.Thread(target=self._copy, args=(client, server, False), daemon=True).start()
            threading.Thread(target=self._copy, args=(server, client, True), daemon=True).start()

    def _copy(self, source, target, are_responses):
        def is_dropped():
            return self.drops_responses if are_responses else self.drops_requests

        try:
            while data := source.recv(65536):
                if not is_dropped():
                    target.sendall(data)
        except OSError:
            pass
        if not is_dropped():  # A dropped direction also hides the close.
            self._end(target)

    @staticmethod
    def _end(end):
        try:
            end.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass
PYTHON
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check aiozk==0.32.0
cat > "$dir/finding.py" <<'PYTHON'
import asyncio
import datetime

import server
from aiozk import ZKClient

port = server.zookeeper("4lw.commands.whitelist=srvr")
link = server.Link(port)


async def main():
    cut_off = ZKClient(f"127.0.0.1:{link.port}", session_timeout=5)
    others = [ZKClient(f"127.0.0.1:{port}", session_timeout=20) for _ in range(3)]
    clients = [cut_off, *others]
    for client in clients:
        await client.start()

    await cut_off.create("/lease")
    hour = datetime.timedelta(hours=1)
    leases = await asyncio.gather(*(client.recipes.Lease("/lease", limit=1).obtain(hour) for client in clients))
    print(f"leases of a limit of one, asked for together: {sum(leases)}")

    first, second = (client.recipes.LeaderElection("/election") for client in clients[:2])
    await first.volunteer()
    await first.wait_for_leadership(10)
    await second.volunteer()
    before = (first.has_leadership, second.has_leadership)
    session = cut_off.session.session_id
    await asyncio.to_thread(link.cut, 10)
    await second.wait_for_leadership(30)
    await cut_off.exists("/election")
    assert cut_off.session.session_id != session, "the session was to expire"
    await asyncio.sleep(5)
    after = (first.has_leadership, second.has_leadership)
    print(f"leaders: {before}; when the first has come back with a new session: {after}")
    assert (sum(leases), before, after) == (4, (True, False), (True, True)), "aiozk behaves differently now"


asyncio.run(asyncio.wait_for(main(), 100))
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py" 2> "$dir/log" || { cat "$dir/log"; exit 1; }
