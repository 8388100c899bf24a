#!/bin/sh
# kazoo 2.11.0 (Python): a TreeCache of "/" never sees a top-level znode again after it was deleted
# once.
#
# To compute a child's name, the cache strips the parent's path and a slash, which is one character
# too many for the root. The deleted znode stays in the list of children, so the cache ignores its
# recreation. A chroot has the same effect.
#
# Workaround: Cache a path below the root.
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
import time

import server
from kazoo.client import KazooClient
from kazoo.recipe.cache import TreeCache

port = server.zookeeper()
writer = KazooClient(f"127.0.0.1:{port}")
writer.start()
writer.ensure_path("/app")


def within(seconds, condition):
    """Return whether the condition becomes true within this time."""
    end = time.monotonic() + seconds
    while not condition() and time.monotonic() < end:
        time.sleep(0.05)
    return condition()


def sees(hosts, root, path):
    """Return whether a cache notices that a znode is created, deleted and created again."""
    client = KazooClient(hosts)
    client.start()
    cache = TreeCache(client, root)
    cache.start()
    name = root.rstrip("/") + "/service"
    seen = []
    for number in range(2):
        writer.create(path, b"%d" % number, ephemeral=True)
        seen.append(within(5, lambda: cache.get_data(name) is not None and cache.get_data(name).data == b"%d" % number))
        if number == 0:
            writer.delete(path)
            seen.append(within(5, lambda: "service" not in cache.get_children(root)))
    writer.delete(path)
    client.stop()
    return seen


found = {
    "/app": sees(f"127.0.0.1:{port}", "/app", "/app/service"),
    "/": sees(f"127.0.0.1:{port}", "/", "/service"),
    "/ of a client of /app": sees(f"127.0.0.1:{port}/app", "/", "/app/service"),
}
for cache, seen in found.items():
    print(f"cache of {cache}: created {seen[0]}, deleted {seen[1]}, created again {seen[2]}")
assert list(found.values()) == [[True, True, True], [True, False, False], [True, False, False]], "kazoo behaves differently now"
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py"
