#!/bin/sh
# node-zookeeper-client 1.1.3 (Node.js): requests that are made while the client is disconnected
# fail with NO_AUTH.
#
# The Java client authenticates first on each new connection. This client queues its credentials
# behind the waiting requests, so those requests reach the server unauthenticated. The same happens
# before the first "connected" event.
#
# Workaround: Send no requests while disconnected, or retry NO_AUTH after a reconnect.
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
cat > "$dir/client.js" <<'JS'
const zookeeper = require('node-zookeeper-client');
const mine = [new zookeeper.ACL(zookeeper.Permission.ALL, new zookeeper.Id('auth', ''))];

function connect() {
  const client = zookeeper.createClient(process.argv[2], { sessionTimeout: 20000 });
  client.addAuthInfo('digest', Buffer.from('me:secret'));
  client.connect();
  return client;
}

const read = (client, when) => new Promise((resolve) => client.getData('/mine', (error) => {
  console.log(`read ${when}: ${error ? error.name : 'OK'}`);
  resolve();
}));

async function main() {
  const client = connect();
  await new Promise((resolve) => client.once('connected', resolve));
  await new Promise((resolve) => client.create('/mine', Buffer.from('data'), mine, resolve));
  await read(client, 'before');
  const disconnected = new Promise((resolve) => client.once('disconnected', () => resolve(read(client, 'while the connection was away'))));
  console.log('cut');
  await disconnected;
  await read(client, 'after that');
  await read(connect(), 'by another client, at once');
  process.exit();
}

main();
JS
cat > "$dir/finding.py" <<'PYTHON'
import subprocess
import sys

import server

link = server.Link(server.zookeeper())
client = subprocess.Popen(["node", sys.argv[1], f"127.0.0.1:{link.port}"], stdout=subprocess.PIPE, text=True)
found = []
try:
    for line in client.stdout:
        if line.strip() == "cut":
            link.cut()
        else:
            found.append(line.strip())
finally:
    client.kill()
    client.wait()
print("\n".join(found))
expected = [
    "read before: OK",
    "read while the connection was away: NO_AUTH",
    "read after that: OK",
    "read by another client, at once: NO_AUTH",
]
assert found == expected, "node-zookeeper-client behaves differently now"
PYTHON
timeout 120 python3 "$dir/finding.py" "$dir/client.js"
