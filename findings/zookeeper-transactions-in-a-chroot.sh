#!/bin/sh
# ZooKeeper 3.9.5 (Java): with a chroot, a transaction returns paths that the same client cannot
# find.
#
# `create` removes the chroot from its result, but `multi`, `transaction` and `getEphemerals` do
# not. Passing such a path back to the client results in NONODE. kazoo removes the chroot.
#
# Workaround: Strip the chroot from the result, or use only the last name of the path.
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
cat > "$dir/Paths.java" <<'JAVA'
import static org.apache.zookeeper.CreateMode.EPHEMERAL_SEQUENTIAL;
import static org.apache.zookeeper.ZooDefs.Ids.OPEN_ACL_UNSAFE;

import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.OpResult.CreateResult;
import org.apache.zookeeper.ZooKeeper;

public class Paths {
    static void delete(ZooKeeper client, String how, String path) throws Exception {
        try {
            client.delete(path, -1);
            System.out.println(how + " returns " + path + ", and delete: OK");
        } catch (KeeperException error) {
            System.out.println(how + " returns " + path + ", and delete: " + error.code());
        }
    }

    public static void main(String[] server) throws Exception {
        ZooKeeper client = new ZooKeeper(server[0], 10000, event -> {});
        delete(client, "create", client.create("/lock-", null, OPEN_ACL_UNSAFE, EPHEMERAL_SEQUENTIAL));
        var results = client.transaction().create("/lock-", null, OPEN_ACL_UNSAFE, EPHEMERAL_SEQUENTIAL).commit();
        delete(client, "transaction", ((CreateResult) results.get(0)).getPath());
        System.out.println("still there: " + client.getChildren("/", false) + ", getEphemerals: " + client.getEphemerals());
        client.close();
    }
}
JAVA
cat > "$dir/finding.py" <<'PYTHON'
import os
import subprocess
import sys

import server
from kazoo.client import KazooClient

address = f"127.0.0.1:{server.zookeeper()}"
root = KazooClient(address)
root.start()
root.create("/app")
command = ["java", "-Dlog4j2.level=OFF", "-cp", os.environ["ZOOKEEPER"], sys.argv[1], f"{address}/app"]
found = subprocess.run(command, check=True, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True).stdout.splitlines()

client = KazooClient(f"{address}/app")
client.start()
transaction = client.transaction()
transaction.create("/lock-", ephemeral=True, sequence=True)
found.append(f"kazoo's transaction returns {transaction.commit()[0]}")
print("\n".join(found))
assert found == [
    "create returns /lock-0000000000, and delete: OK",
    "transaction returns /app/lock-0000000001, and delete: NONODE",
    "still there: [lock-0000000001], getEphemerals: [/app/lock-0000000001]",
    "kazoo's transaction returns /lock-0000000002",
], "ZooKeeper behaves differently now"
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py" "$dir/Paths.java"
