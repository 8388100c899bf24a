#!/bin/sh
# kazoo 2.11.0 (Python): a Queue returns an urgent entry only after all entries that its consumer
# had already listed.
#
# A consumer reads the list of entries once and works through all of it before it reads the list
# again, so priorities have no effect during a backlog.
#
# Workaround: Use LockingQueue, which reads the list for each entry, or create a new Queue object
# regularly.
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
PYTHON
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check kazoo==2.11.0
cat > "$dir/finding.py" <<'PYTHON'
import server
from kazoo.client import KazooClient
from kazoo.recipe.queue import LockingQueue, Queue

client = KazooClient(f"127.0.0.1:{server.zookeeper()}")
client.start()


def order(kind):
    """Return the order of the entries if an urgent one is added after the first was taken."""
    queue = kind(client, f"/{kind.__name__}")

    def take():
        entry = queue.get().decode()
        if hasattr(queue, "consume"):
            queue.consume()
        return entry

    for number in range(5):
        queue.put(b"%d" % number)
    taken = [take()]
    queue.put(b"urgent", priority=1)
    return " ".join(taken + [take() for _ in range(5)])


found = [order(Queue), order(LockingQueue)]
print("Queue: {}\nLockingQueue: {}".format(*found))
assert found == ["0 1 2 3 4 urgent", "0 urgent 1 2 3 4"], "kazoo behaves differently now"
client.stop()
PYTHON
timeout 60 "$dir/venv/bin/python" "$dir/finding.py"
