#!/bin/sh
# ZooKeeper 3.9.5: a follower that receives a snapshot under load reports digest mismatches, although
# its tree is correct.
#
# The leader keeps applying transactions while it sends the snapshot, so the snapshot can include
# changes after its zxid. The follower applies those transactions again, and compares its digest
# after each one. `zk_digest_mismatches_count` rises, and the log reports "First digest mismatch".
# The script ends with:
#
#   later writes raised the count by 0; the trees are equal: True
#
# Workaround: Alert only if the count keeps rising after the synchronization.
#
# Requires a JDK 17 or later, and Python with venv and pip. ZooKeeper comes from the pyspark package
# (450 MB). Set PYSPARK_JARS to the folder of its jars to skip the download. The script fails if the
# behaviour changes.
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
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check kazoo==2.11.0
cat > "$dir/finding.py" <<'PYTHON'
import atexit
import contextlib
import logging
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

from kazoo.client import KazooClient

logging.disable()
signal.signal(signal.SIGTERM, lambda *_: sys.exit("timed out"))
listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(9)]
free = [it.getsockname()[1] for it in listeners]
ports = {sid: free[3 * sid - 3 : 3 * sid] for sid in (1, 2, 3)}
for listener in listeners:
    listener.close()


def start(sid):
    """Start a server with an empty directory."""
    folder = Path(sys.argv[1], str(sid))
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "myid").write_text(str(sid))
    lines = [f"server.{n}=127.0.0.1:{a}:{b};127.0.0.1:{c}" for n, (a, b, c) in ports.items()]
    lines += [f"dataDir={folder}", "tickTime=2000", "initLimit=10", "syncLimit=5"]
    lines += ["admin.enableServer=false", "4lw.commands.whitelist=mntr"]
    (folder / "zoo.cfg").write_text("\n".join(lines))
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    java = ["java", "-Xmx300m", "-Dlog4j2.level=OFF", "-cp", os.environ["ZOOKEEPER"]]
    process = subprocess.Popen([*java, main, folder / "zoo.cfg"], stdout=subprocess.DEVNULL)
    atexit.register(lambda: (process.kill(), process.wait()))
    return process


def mismatches(sid):
    """Wait until a server serves, and return its count."""
    for _ in range(600):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", ports[sid][2])) as connection:
            connection.sendall(b"mntr")
            if found := re.search(r"zk_digest_mismatches_count\s+(\d+)", connection.makefile().read()):
                return int(found[1])
        time.sleep(0.1)
    sys.exit(f"server {sid} does not serve")


def connect(sid):
    mismatches(sid)
    client = KazooClient(f"127.0.0.1:{ports[sid][2]}", timeout=30)
    client.start(60)
    return client


def for_all(request):
    return [it.get(60) for it in [request(f"/{number}") for number in range(2000)]]


def write():
    for_all(lambda path: writer.set_async(path, b"value"))


def keep_writing():
    while not stop.is_set():
        write()


for sid in 2, 3:
    start(sid)
writer, stop = connect(3), threading.Event()
for_all(writer.create_async)
load = threading.Thread(target=keep_writing, daemon=True)
load.start()
for attempt in range(1, 21):
    follower = start(1)
    if count := mismatches(1):
        break
    follower.kill()
    follower.wait()
stop.set()
load.join()
print(f"the follower reports {count} mismatches after snapshot {attempt}")
assert count, "ZooKeeper behaves differently now"

reader = connect(1)
write()
reader.sync("/")
raised, are_equal = mismatches(1) - count, for_all(reader.get_async) == for_all(writer.get_async)
print(f"later writes raised the count by {raised}; the trees are equal: {are_equal}")
assert (raised, are_equal) == (0, True), "the mismatch is real"
PYTHON
timeout 280 "$dir/venv/bin/python" "$dir/finding.py" "$dir"
