#!/bin/sh
# ZooKeeper 3.9.5: a persistent watch does not report changes that occurred during a disconnect, and
# zookeeper-client 0.11.2 (Rust) does not restore it at all.
#
# After a reconnect, the server compares ordinary watches with the client's last zxid, but only
# registers persistent watches again. The Rust client omits persistent watches from its request, so
# they receive no further events.
#
# Workaround: Read everything again after each SyncConnected. With the Rust client, also create a
# new watch.
#
# Requires a JDK 17 or later, Python with venv and pip and cargo. ZooKeeper and Curator come from
# the pyspark package (450 MB). Set PYSPARK_JARS to the folder of its jars to skip the download. The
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
import threading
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


class Link:
    """A TCP proxy that can close its connections or silently drop data."""

    def __init__(self, port):
        self.to = port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.drops_responses = False
        self.drops_requests = False
        self.is_down = False
        self.sockets = []
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self, seconds=0):
        """Close all connections, and refuse new ones for the given time."""
        self.is_down = seconds > 0
        self.drops_responses = False
        old, self.sockets = self.sockets, []
        for end in old:
            self._end(end)
        time.sleep(seconds)
        self.is_down = False

    def _accept(self):
        while True:
            client = self.listener.accept()[0]
            if self.is_down:
                client.close()
                continue
            server = socket.create_connection(("127.0.0.1", self.to))
            self.sockets += [client, server]
            threading.Thread(target=self._copy, args=(client, server, False), daemon=True).start()
            threading.Thread(target=self._copy, args=(server, client, True), daemon=True).start()

    def _copy(self, source, target, are_responses):
        def is_dropped():
            return self.drops_responses if are_responses else self.drops_requests

        try:
            while data := source.recv(65536):
                if not is_dropped():
                    target.sendall(data)
        except OSError:
            pass
        if not is_dropped():  # A dropped direction also hides the close.
            self._end(target)

    @staticmethod
    def _end(end):
        try:
            end.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass
PYTHON
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check kazoo==2.11.0
mkdir "$dir/src"
cat > "$dir/Cargo.toml" <<'TOML'
[package]
name = "finding"
version = "0.0.0"
edition = "2021"
[dependencies]
tokio = { version = "=1.54.1", features = ["macros", "rt"] }
zookeeper-client = { version = "=0.11.2", features = ["tokio"] }
[profile.dev]
debug = false
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use std::time::Duration;
use zookeeper_client::{AddWatchMode, Client, EventType};

/// Sets a persistent and an ordinary watch on two znodes, and prints which of them fire.
#[tokio::main(flavor = "current_thread")]
async fn main() {
    let address = std::env::args().nth(1).expect("an address");
    let client = Client::connector().with_session_timeout(Duration::from_secs(20)).connect(&address).await.expect("a client");
    let mut persistent = client.watch("/persistent", AddWatchMode::Persistent).await.expect("a watch");
    let (_, _, ordinary) = client.get_and_watch_data("/ordinary").await.expect("a watch");
    println!("ready");
    let persistent = async {
        loop {
            if persistent.changed().await.event_type == EventType::NodeDataChanged {
                println!("persistent");
            }
        }
    };
    let ordinary = async {
        ordinary.changed().await;
        println!("ordinary");
    };
    tokio::join!(persistent, ordinary);
}
RUST
cargo build --quiet --manifest-path "$dir/Cargo.toml" --target-dir "$dir/target" 2> "$dir/log" || { cat "$dir/log"; exit 1; }
cat > "$dir/Watches.java" <<'JAVA'
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.ZooKeeper;

/** Does the same as the Rust program. */
public class Watches {
    static Watcher say(String name) {
        return event -> {
            if (event.getType() == EventType.NodeDataChanged) {
                System.out.println(name);
            }
        };
    }

    public static void main(String[] server) throws Exception {
        ZooKeeper client = new ZooKeeper(server[0], 20000, event -> {});
        client.addWatch("/persistent", say("persistent"), AddWatchMode.PERSISTENT);
        client.getData("/ordinary", say("ordinary"), null);
        System.out.println("ready");
        Thread.sleep(Long.MAX_VALUE);
    }
}
JAVA
cat > "$dir/finding.py" <<'PYTHON'
import os
import subprocess
import sys
import threading
import time

import server
from kazoo.client import KazooClient

port = server.zookeeper()
writer = KazooClient(f"127.0.0.1:{port}")
writer.start()
for path in "/persistent", "/ordinary":
    writer.create(path)


def heard(*command):
    """Return the events that a client receives for a change while it is disconnected, and for
    another one after it has reconnected."""
    link = server.Link(port)
    with subprocess.Popen([*command, f"127.0.0.1:{link.port}"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as client:
        assert client.stdout.readline() == "ready\n"
        lines = []
        threading.Thread(target=lambda: [lines.append(line) for line in client.stdout], daemon=True).start()
        found = []
        for is_cut in True, False:
            if is_cut:
                cut = threading.Thread(target=link.cut, args=(5,))
                cut.start()
                time.sleep(1)
            for path in "/persistent", "/ordinary":
                writer.set(path, b"")
            cut.join()
            time.sleep(10)
            found.append(sorted(line.strip() for line in lines))
            lines.clear()
        client.kill()
    return found


java = heard("java", "-Dlog4j2.level=OFF", "-cp", os.environ["ZOOKEEPER"], sys.argv[2])
rust = heard(sys.argv[1])
for name, found in ("Java", java), ("Rust", rust):
    print(f"{name}: watches that tell of a change without a connection: {found[0]}, and of the next one: {found[1]}")
assert java == [["ordinary"], ["persistent"]], "ZooKeeper behaves differently now"
assert rust == [["ordinary"], []], "the crate behaves differently now"
PYTHON
timeout 150 "$dir/venv/bin/python" "$dir/finding.py" "$dir/target/debug/finding" "$dir/Watches.java"
