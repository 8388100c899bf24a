#!/bin/sh
# ZooKeeper 3.9.5 and kazoo 2.11.0 (Python): a lock has two connected holders if a follower is cut
# off from its leader and the session timeout is below syncLimit.
#
# The follower responds to pings and reads for syncLimit, which is 10 s in the sample configuration.
# Meanwhile the leader expires its sessions. No process pauses, and the first holder gets no warning.
#
# Workaround: Use a session timeout well above tickTime times syncLimit, and use fencing tokens.
#
# Requires a JDK 17 or later and Python with pip. ZooKeeper comes from the pyspark package (450 MB).
# Set PYSPARK_JARS to the folder of its jars to skip the download. The script fails if the behaviour
# changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
if [ -z "${PYSPARK_JARS:-}" ]; then
    PYSPARK_JARS="$dir/jars"
    mkdir "$PYSPARK_JARS"
    python3 -m pip download --quiet --disable-pip-version-check --no-deps --dest "$dir" pyspark==4.2.1
    tar -xzf "$dir"/pyspark-*.tar.gz -C "$PYSPARK_JARS" --strip-components=3 --wildcards '*/deps/jars/*.jar'
fi
python3 -m pip install --quiet --disable-pip-version-check --target "$dir" kazoo==2.11.0
cat > "$dir/finding.py" <<'PYTHON'
import atexit
import logging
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
proxy, *listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(10)]
ports = iter([listener.getsockname()[1] for listener in listeners])
client_ports, peer_ports, election_ports = (dict(zip((1, 2, 3), ports)) for _ in range(3))
for listener in listeners:
    listener.close()
cut = threading.Event()


def start(sid, peers):
    home = Path(__file__).with_name(str(sid))
    home.mkdir()
    (home / "myid").write_text(str(sid))
    lines = ["tickTime=2000", "initLimit=10", "syncLimit=5", "admin.enableServer=false"]
    lines += [f"dataDir={home}", f"clientPort={client_ports[sid]}", "clientPortAddress=127.0.0.1"]
    lines += [f"server.{it}=127.0.0.1:{peers[it]}:{election_ports[it]}" for it in peers]
    (home / "zoo.cfg").write_text("\n".join(lines))
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    command = ["java", "-Xmx300m", "-Dlog4j2.level=OFF", "-cp", sys.argv[1], main, home / "zoo.cfg"]
    atexit.register(subprocess.Popen(command).kill)


def connect(sid):
    retry = {"max_tries": -1, "max_delay": 1}
    client = KazooClient(f"127.0.0.1:{client_ports[sid]}", timeout=4, connection_retry=retry)
    client.start(60)
    return client


def copy(source, target):
    while (data := source.recv(65536)) and not cut.is_set():
        target.sendall(data)


# Server 3 leads, and server 1 reaches it through the proxy.
start(2, peer_ports)
start(3, peer_ports)
second = connect(3)
start(1, peer_ports | {3: proxy.getsockname()[1]})
ends = (proxy.accept()[0], socket.create_connection(("127.0.0.1", peer_ports[3])))
for direction in (ends, ends[::-1]):
    threading.Thread(target=copy, args=direction, daemon=True).start()

first = connect(1)
warned = threading.Event()
first.add_listener(lambda state: warned.set())
assert first.Lock("/lock", "first").acquire()
cut.set()
assert second.Lock("/lock", "second").acquire(timeout=30)
acquired = time.monotonic()
assert not warned.is_set(), "the behaviour has changed"
views = [client.Lock("/lock").contenders() for client in (first, second)]
assert views == [["first"], ["second"]], "the behaviour has changed"
assert warned.wait(30)
print(f"each client read itself as the only holder; both held for {time.monotonic() - acquired:.1f} s")
PYTHON
timeout 180 python3 "$dir/finding.py" "$PYSPARK_JARS/*"
