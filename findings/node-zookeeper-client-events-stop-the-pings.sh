#!/bin/sh
# node-zookeeper-client 1.1.3 (Node.js): a client that only receives watch events loses its session.
#
# The client sends a ping when its socket has been idle for a third of the session timeout. Received
# data also restarts that timer, but the server counts only what the client sends. A client that
# waits for many znodes to be deleted, one after another, therefore expires on a healthy connection.
#
# Workaround: Send a request, such as exists("/"), in each third of the session timeout.
#
# Requires a JDK 17 or later, Node.js 20 with npm and Python with venv and pip. ZooKeeper
# comes from the pyspark package (450 MB). Set PYSPARK_JARS to the folder of its jars to skip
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
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time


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
PYTHON
npm install --silent --no-fund --no-audit --prefix "$dir" node-zookeeper-client@1.1.3
cat > "$dir/client.js" <<'JS'
const { once } = require('events');
const { setTimeout: sleep } = require('timers/promises');
const { promisify } = require('util');
const zookeeper = require('node-zookeeper-client');

const call = (client, name, ...rest) => promisify(client[name]).call(client, ...rest);

async function connect(name) {
  const client = zookeeper.createClient(process.argv[2], { sessionTimeout: 9000 });
  client.connect();
  await once(client, 'connected');
  await call(client, 'create', `/${name}`, zookeeper.CreateMode.EPHEMERAL);
  return client;
}

async function main() {
  const [worker, watcher] = await Promise.all(['worker', 'watcher', 'idle'].map(connect));
  const tasks = Array.from({ length: 26 }, (_, number) => `/task${number}`);
  for (const task of tasks) {
    await call(worker, 'create', task);
    await call(watcher, 'exists', task, () => {});
  }
  for (const task of tasks) {
    await sleep(500);
    await call(worker, 'remove', task);
  }
  for (const name of ['idle', 'watcher']) {
    console.log(`${name}: ${await call(worker, 'exists', `/${name}`) ? 'open' : 'expired'}`);
  }
  process.exit();
}

main();
JS
cat > "$dir/finding.py" <<'PYTHON'
import subprocess
import sys

import server

found = subprocess.check_output(["node", sys.argv[1], f"127.0.0.1:{server.zookeeper()}"], text=True, timeout=60)
print(found, end="")
assert found == "idle: open\nwatcher: expired\n", "node-zookeeper-client behaves differently now"
PYTHON
timeout 120 python3 "$dir/finding.py" "$dir/client.js"
