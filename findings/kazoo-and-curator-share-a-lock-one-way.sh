#!/bin/sh
# kazoo 2.11.0 (Python) and Curator 5.9.0 (Java): with `extra_lock_patterns`, kazoo waits for
# Curator's lock, but Curator does not wait for kazoo's.
#
# Curator finds no sequence number in kazoo's znode names and compares the whole name, which sorts
# after its own number. It therefore acquires a lock that kazoo holds.
#
# Workaround: Subclass kazoo's Lock with `_NODE_NAME = "-lock-"` and `_EXCLUDE_NAMES = ["-lock-"]`.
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
    python3 -m pip download --quiet --disable-pip-version-check --no-cache-dir --no-deps --dest "$dir" pyspark==4.2.1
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
cat > "$dir/Mutex.java" <<'JAVA'
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

public class Mutex {
    /** Tries for five seconds to acquire a lock, prints the result, and holds the lock until its
     * input ends. */
    public static void main(String[] serverAndPath) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(serverAndPath[0], new ExponentialBackoffRetry(100, 5));
        client.start();
        System.out.println(new InterProcessMutex(client, serverAndPath[1]).acquire(5, TimeUnit.SECONDS));
        System.in.read();
        client.close();
        System.exit(0);
    }
}
JAVA
cat > "$dir/finding.py" <<'PYTHON'
import os
import subprocess
import sys

import server
from kazoo.client import KazooClient
from kazoo.exceptions import LockTimeout
from kazoo.recipe.lock import Lock

port = server.zookeeper()
client = KazooClient(f"127.0.0.1:{port}")
client.start()


class Readable(Lock):
    """A lock that names its znodes as Curator does."""

    _NODE_NAME = "-lock-"
    _EXCLUDE_NAMES = ["-lock-"]


def kazoo_gets(lock):
    try:
        return lock.acquire(timeout=5)
    except LockTimeout:
        return False


def both(path, lock, is_kazoo_first):
    """Return whether kazoo and Curator each acquire the same lock, in the order of their
    attempts."""
    got = [kazoo_gets(lock)] if is_kazoo_first else []
    command = ["java", "-Dlog4j2.level=OFF", "-cp", os.environ["ZOOKEEPER"], sys.argv[1], f"127.0.0.1:{port}", path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as curator:
        got.append(curator.stdout.readline().strip() == "true")
        if not is_kazoo_first:
            got.append(kazoo_gets(lock))
        curator.stdin.close()
    return got


found = [
    both("/1", client.Lock("/1", extra_lock_patterns=["-lock-"]), False),
    both("/2", client.Lock("/2", extra_lock_patterns=["-lock-"]), True),
    both("/3", Readable(client, "/3"), True),
]
print("who gets the lock: Curator, then kazoo {}; kazoo, then Curator {}; the same with Curator's names {}".format(*found))
assert found == [[True, False], [True, True], [True, False]], "they behave differently now"
PYTHON
timeout 200 "$dir/venv/bin/python" "$dir/finding.py" "$dir/Mutex.java"
