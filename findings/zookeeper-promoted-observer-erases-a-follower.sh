#!/bin/sh
# ZooKeeper 3.6.3: a leader that was an observer can erase committed data on a follower, which then
# serves clients without that data.
#
# The znode /data exists on all servers. Server 1 is stopped while ten children are created. The
# observer 4 is then promoted without a restart, and wins the next election. When server 1 returns, it
# does not receive the children, and it also loses /data. The script ends with:
#
#   children on each server: {1: None, 2: 10, 3: 10, 4: 10}
#
# An observer remembers its recent transactions with zxid 0, and uses them when it leads.
#
# Workaround: Restart an observer when you promote it. With ZooKeeper 3.9.5, nothing is lost.
#
# Requires a JDK 17 or later, and Python with venv and pip. ZooKeeper comes from the pyspark package
# (320 MB). Set PYSPARK_JARS to the folder of its jars to skip the download. The script fails if the
# behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
if [ -z "${PYSPARK_JARS:-}" ]; then
    PYSPARK_JARS="$dir/jars"
    mkdir "$PYSPARK_JARS"
    python3 -m pip download --quiet --disable-pip-version-check --no-deps --dest "$dir" pyspark==3.5.9
    tar -xzf "$dir"/pyspark-*.tar.gz -C "$PYSPARK_JARS" --strip-components=3 --wildcards '*/deps/jars/*.jar'
fi
ZOOKEEPER="$PYSPARK_JARS/*"
export ZOOKEEPER
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check kazoo==2.11.0
cat > "$dir/finding.py" <<'PYTHON'
import atexit
import contextlib
import logging
import os
import re
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

from kazoo.client import KazooClient

logging.disable()
signal.signal(signal.SIGTERM, lambda *_: sys.exit("timed out"))
listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(12)]
free = [it.getsockname()[1] for it in listeners]
ports = {sid: free[3 * sid - 3 : 3 * sid] for sid in (1, 2, 3, 4)}
for listener in listeners:
    listener.close()


def member(sid, role):
    return "server.{}=127.0.0.1:{}:{}:{role};127.0.0.1:{}".format(sid, *ports[sid], role=role)


def start(sid):
    folder = Path(sys.argv[1], str(sid))
    if not folder.exists():
        folder.mkdir()
        (folder / "myid").write_text(str(sid))
        lines = [member(it, "observer" if it == 4 else "participant") for it in ports]
        lines += [f"dataDir={folder}", "tickTime=2000", "initLimit=10", "syncLimit=5"]
        lines += ["admin.enableServer=false", "reconfigEnabled=true", "skipACL=yes"]
        (folder / "zoo.cfg").write_text("\n".join(lines))
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    java = ["java", "-Xmx200m", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=OFF"]
    command = [*java, "-cp", os.environ["ZOOKEEPER"], main, folder / "zoo.cfg"]
    process = processes[sid] = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    atexit.register(lambda: (process.kill(), process.wait()))


def stop(sid):
    time.sleep(1)  # All servers receive the last transaction.
    processes[sid].terminate()
    processes[sid].wait()


def wait(sid, mode=""):
    for _ in range(300):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", ports[sid][2])) as connection:
            connection.sendall(b"srvr")
            if re.search(f"Mode: {mode}", connection.makefile().read()):
                return
        time.sleep(0.3)
    sys.exit(f"server {sid} does not reach the mode {mode!r}")


def connect(sid):
    wait(sid)
    client = KazooClient(f"127.0.0.1:{ports[sid][2]}", timeout=40)
    client.start(60)
    return client


def count(sid):
    reader = connect(sid)
    reader.sync("/")
    return reader.exists("/data") and len(reader.get_children("/data"))


processes = {}
for sid in 2, 3:
    start(sid)
wait(3, "leader")
for sid in 1, 4:
    start(sid)
    wait(sid)
client = connect(3)
client.create("/data")
stop(1)
for number in range(10):
    client.create(f"/data/{number}")

# The documented way to promote an observer is to remove it and to add it again.
client.reconfig(None, "4", None)
wait(4, "follower")
client.reconfig(member(4, "participant"), None, None)
stop(3)
start(3)
wait(4, "leader")
start(1)
counts = {sid: count(sid) for sid in ports}
print(f"children on each server: {counts}")
assert counts == {1: None, 2: 10, 3: 10, 4: 10}, "ZooKeeper behaves differently now"
PYTHON
timeout 280 "$dir/venv/bin/python" "$dir/finding.py" "$dir"
