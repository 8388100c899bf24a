#!/bin/sh
# Solr 10.0.0: after a short reconnect to ZooKeeper, a node deletes its live node and joins the
# cluster again, although its session has not expired.
#
# A ZooKeeper session and its ephemeral znodes survive a reconnect. Solr nevertheless runs its
# recovery from an expired session whenever Curator reports RECONNECTED. ZooKeeper closes every
# connection at an election, so each election makes all Solr nodes leave their cluster. The script
# connects one node to ZooKeeper 3.9.4 through a TCP proxy, and closes the connection once:
#
#   same session: True
#   same live node: False
#   Solr logs a session expiration: True
#
# Workaround: Use a release with the fix for SOLR-18298 (https://github.com/apache/solr/pull/4774).
#
# Requires Python with venv and pip and micromamba. Solr, ZooKeeper and Java come from conda-forge
# (600 MB). The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/env" --channel conda-forge \
    apache-solr=10.0.0 openjdk=21 > "$dir/log"
python3 -m venv "$dir/venv"
"$dir/venv/bin/pip" install --quiet --disable-pip-version-check kazoo==2.11.0
cat > "$dir/finding.py" <<'PYTHON'
import contextlib, logging, os, pathlib, socket, subprocess, threading, time
from kazoo.client import KazooClient

logging.disable()
here = pathlib.Path(__file__).parent
solr, java = here / "env/libexec/apache-solr", here / "env/lib/jvm"
listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(4)]
proxy_port, zookeeper_port, solr_port, stop_port = (one.getsockname()[1] for one in listeners)
for listener in listeners[1:]:
    listener.close()
connections = []


def forward(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def proxy():
    while True:
        pair = [listeners[0].accept()[0], socket.create_connection(("127.0.0.1", zookeeper_port))]
        connections.append(pair[0])
        for ends in (pair, pair[::-1]):
            threading.Thread(target=forward, args=ends, daemon=True).start()


def wait_for(condition):
    deadline = time.monotonic() + 180
    while not (value := condition()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.2)
    return value


with contextlib.ExitStack() as cleanup:

    def start(*command, **variables):
        variables.update(JAVA_HOME=str(java), JAVA_TOOL_OPTIONS="-XX:TieredStopAtLevel=1")
        output = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        process = subprocess.Popen(list(map(str, command)), env=os.environ | variables, **output)
        cleanup.callback(process.wait)
        cleanup.callback(process.kill)

    (here / "home").mkdir()
    (here / "zoo.cfg").write_text(
        f"dataDir={here}/data\nclientPort={zookeeper_port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"
    )
    jars = f"{solr}/server/solr-webapp/webapp/WEB-INF/lib/*:{solr}/server/lib/ext/*"
    start(java / "bin/java", "-cp", jars, "org.apache.zookeeper.server.ZooKeeperServerMain", here / "zoo.cfg")
    client = KazooClient(f"127.0.0.1:{zookeeper_port}", timeout=30)
    client.start(180)
    cleanup.callback(client.stop)
    threading.Thread(target=proxy, daemon=True).start()
    start(
        solr / "bin/solr", "start", "--foreground", "--force", "--zk-host", f"127.0.0.1:{proxy_port}",
        "--port", solr_port, "--solr-home", here / "home",
        SOLR_HOST_ADVERTISE="127.0.0.1", SOLR_LOGS_DIR=f"{here}/logs", STOP_PORT=str(stop_port),
    )
    live_node = f"/live_nodes/127.0.0.1:{solr_port}_solr"
    before = wait_for(lambda: client.exists(live_node))
    time.sleep(10)  # Solr completes its start.
    deleted = threading.Event()
    assert client.exists(live_node, watch=lambda event: deleted.set()) == before
    for connection in list(connections):
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)
    deleted.wait(30)
    after = wait_for(lambda: client.exists(live_node))
    time.sleep(1)  # Solr writes its log asynchronously.
    print("same session:", after.ephemeralOwner == before.ephemeralOwner)
    print("same live node:", after.czxid == before.czxid)
    print("Solr logs a session expiration:", "after session expiration" in (here / "logs/solr.log").read_text())
PYTHON
"$dir/venv/bin/python" "$dir/finding.py" | tee "$dir/output"
diff - "$dir/output" <<'EXPECTED'
same session: True
same live node: False
Solr logs a session expiration: True
EXPECTED
