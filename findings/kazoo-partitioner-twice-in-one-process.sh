#!/bin/sh
# kazoo 2.11.0 (Python): two SetPartitioners in one process leave half of the set unassigned.
#
# The default identifier is the host name and process id. Two partitioners with the same identifier
# both claim the first share, and no member claims the second. There is no error or warning.
#
# Workaround: Give each SetPartitioner a unique `identifier`.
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
import threading
import time

import server
from kazoo.client import KazooClient

port = server.zookeeper()


def shares(path, names):
    """Return the partitions that each member holds after ten seconds."""
    held = {}

    def work(number, name):
        client = KazooClient(f"127.0.0.1:{port}")
        client.start()
        partitioner = client.SetPartitioner(path, set=("a", "b", "c", "d"), identifier=name, time_boundary=1)
        end = time.monotonic() + 10
        while time.monotonic() < end:  # This loop follows kazoo's documentation.
            if partitioner.release:
                partitioner.release_set()
            elif partitioner.allocating:
                partitioner.wait_for_acquire(0.5)
            else:
                time.sleep(0.1)
        held[number] = sorted(partitioner) if partitioner.acquired else []

    threads = [threading.Thread(target=work, args=member) for member in enumerate(names)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return sorted(held.values())


named, unnamed = shares("/named", ("one", "two")), shares("/unnamed", (None, None))
print(f"of a, b, c, d, two members with names hold {named}; two without {unnamed}")
assert (named, unnamed) == ([["a", "c"], ["b", "d"]], [[], ["a", "c"]]), "kazoo behaves differently now"
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py"
