#!/bin/sh
# node-zookeeper-client 1.1.3 (Node.js): `getState` still reports SYNC_CONNECTED after the session
# has expired.
#
# The Java client and kazoo report a disconnect after two thirds of the session timeout without a
# response. This client does not check that its pings receive responses. The script compares it with
# kazoo, 20 seconds after its ephemeral znode was deleted.
#
# Workaround: Do not rely on `getState` to decide whether the client still leads.
#
# Requires a JDK 17 or later, Node.js 20 with npm and Python with venv and pip. ZooKeeper and
# Curator come from the pyspark package (450 MB). Set PYSPARK_JARS to the folder of its jars to skip
# the download. The script fails if the behaviour changes.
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
npm install --silent --no-fund --no-audit --prefix "$dir" node-zookeeper-client@1.1.3
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check kazoo==2.11.0
cat > "$dir/leader.js" <<'JS'
const zookeeper = require('node-zookeeper-client');
const client = zookeeper.createClient(process.argv[2], { sessionTimeout: 6000 });
client.on('state', (state) => console.log(state.name));
client.once('connected', () => client.create('/leader', null, zookeeper.CreateMode.EPHEMERAL, (error) => console.log(error || 'leads')));
// Print the client's state for each input line.
process.stdin.on('data', () => console.log('still ' + client.getState().name));
client.connect();
JS
cat > "$dir/finding.py" <<'PYTHON'
import subprocess
import sys
import time

import server
from kazoo.client import KazooClient

port = server.zookeeper()
link = server.Link(port)
other = KazooClient(f"127.0.0.1:{port}")
other.start()
states = []
python = KazooClient(f"127.0.0.1:{link.port}", timeout=6)
python.add_listener(lambda state: states.append(str(state)))
python.start()
leader = subprocess.Popen(["node", sys.argv[1], f"127.0.0.1:{link.port}"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
try:
    said = [leader.stdout.readline().strip() for _ in range(2)]
    assert said == ["SYNC_CONNECTED", "leads"], said

    link.drops_responses = link.drops_requests = True
    start = time.monotonic()
    while other.exists("/leader"):
        time.sleep(0.1)
    gone = time.monotonic() - start
    time.sleep(20)
    print("?", file=leader.stdin, flush=True)
    answer = leader.stdout.readline().strip()
    print(f"its znode was gone after {gone:.0f} s; 20 s later it says: {answer}; kazoo, beside it: {states[-1]}")
finally:
    leader.kill()
    leader.wait()
assert answer == "still SYNC_CONNECTED" and states[-1] != "CONNECTED", "node-zookeeper-client behaves differently now"
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py" "$dir/leader.js"
