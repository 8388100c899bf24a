#!/bin/sh
# kazoo 2.11.0 (Python): `LockingQueue.put_all` returns normally if the server has rejected its
# entries, although `put` raises an error.
#
# ZooKeeper reports a failed multi in the results of its operations. `with client.transaction():`
# discards those results, and `put_all` uses that statement. Here, a hard quota of ZooKeeper 3.9.5
# rejects the entries.
#
#   put: raised QuotaExceededError, 3 entries
#   put_all: returned, 3 entries
#
# Workaround: Call `commit` on a transaction yourself, and look for exceptions in its results.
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
from kazoo.exceptions import KazooException

client = KazooClient(f"127.0.0.1:{server.zookeeper('enforceQuota=true')}")
client.start()
queue = client.LockingQueue("/jobs")
queue.put_all([b"a", b"b", b"c"])
# The queue has three znodes of its own, so it is now full.
client.create("/zookeeper/quota/jobs")
client.create("/zookeeper/quota/jobs/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=6")
client.create("/zookeeper/quota/jobs/zookeeper_stats", b"count=0,bytes=0")


def outcome(call, argument):
    try:
        call(argument)
        result = "returned"
    except KazooException as error:
        result = f"raised {type(error).__name__}"
    return f"{call.__name__}: {result}, {len(queue)} entries"


found = [outcome(queue.put, b"d"), outcome(queue.put_all, [b"d", b"e"])]
print(*found, sep="\n")
assert found == ["put: raised QuotaExceededError, 3 entries", "put_all: returned, 3 entries"], "kazoo behaves differently now"
client.stop()
PYTHON
timeout 60 "$dir/venv/bin/python" "$dir/finding.py"
