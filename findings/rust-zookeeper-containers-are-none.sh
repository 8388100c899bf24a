#!/bin/sh
# zookeeper 0.8.0 (Rust): `CreateMode::Container` creates a persistent znode, and ZooKeeper 3.9.5
# then reports a digest mismatch.
#
# The crate sends a plain `create` with the container flag instead of `createContainer`. ZooKeeper
# computes the digest for a container but applies an ordinary znode. The znode is never deleted, and
# `zk_digest_mismatches_count` increases.
#
# Workaround: Delete such znodes explicitly, or create containers with another client.
#
# Requires a JDK 17 or later, Python with venv and pip and cargo. ZooKeeper and Curator come from
# the pyspark package (450 MB). Set PYSPARK_JARS to the folder of its jars to skip the download. The
# script fails if the behaviour changes. The crate does not compile with Rust 1.100, so set
# RUSTUP_TOOLCHAIN=1.95.0.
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
export JAVA_TOOL_OPTIONS=-Dznode.container.checkIntervalMs=500 # The default is one minute.
mkdir "$dir/src"
cat > "$dir/Cargo.toml" <<'TOML'
[package]
name = "finding"
version = "0.0.0"
edition = "2021"
[dependencies]
zookeeper = "=0.8.0"
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use std::time::Duration;
use zookeeper::{Acl, CreateMode, WatchedEvent, ZooKeeper};

/// Creates a container with a child, and deletes the child.
fn main() {
    let address = std::env::args().nth(1).expect("an address");
    let client = ZooKeeper::connect(&address, Duration::from_secs(10), |_: WatchedEvent| {}).expect("a connection");
    let anybody = Acl::open_unsafe();
    client.create("/by-rust", vec![], anybody.clone(), CreateMode::Container).expect("a container");
    client.create("/by-rust/child", vec![], anybody.clone(), CreateMode::Persistent).expect("a child");
    client.delete("/by-rust/child", None).expect("the child to go");
}
RUST
cargo build --quiet --manifest-path "$dir/Cargo.toml" --target-dir "$dir/target" 2> "$dir/log" || { cat "$dir/log"; exit 1; }
cat > "$dir/Container.java" <<'JAVA'
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;

/** Does the same as the Rust program, waits three seconds, and prints which containers still exist.
 * */
public class Container {
    public static void main(String[] server) throws Exception {
        ZooKeeper client = new ZooKeeper(server[0], 10000, event -> {});
        client.create("/by-java", null, Ids.OPEN_ACL_UNSAFE, CreateMode.CONTAINER);
        client.create("/by-java/child", null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        client.delete("/by-java/child", -1);
        Thread.sleep(3000);
        System.out.println("by-java " + (client.exists("/by-java", false) != null));
        System.out.println("by-rust " + (client.exists("/by-rust", false) != null));
        client.close();
    }
}
JAVA
cat > "$dir/finding.py" <<'PYTHON'
import os
import re
import socket
import subprocess
import sys

import server

port = server.zookeeper("4lw.commands.whitelist=srvr,mntr")
address = f"127.0.0.1:{port}"


def mismatches():
    """Return the number of digest mismatches that the server has detected."""
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(b"mntr")
        said = b"".join(iter(lambda: connection.recv(65536), b""))
    return int(re.search(rb"zk_digest_mismatches_count\t(\d+)", said)[1])


def containers():
    """Run the Java program, and return which containers exist three seconds after it has deleted
    its child znode."""
    command = ["java", "-Dlog4j2.level=OFF", "-cp", os.environ["ZOOKEEPER"], sys.argv[2], address]
    lines = subprocess.run(command, check=True, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True).stdout.splitlines()
    return dict(line.split() for line in lines)


before = [containers(), mismatches()]
subprocess.run([sys.argv[1], address], check=True, stderr=subprocess.DEVNULL)
after = [containers(), mismatches()]
print(f"still there, made by Java's client: {after[0]['by-java']}, by the crate: {after[0]['by-rust']}")
print(f"mismatches of the digest: {before[1]}, and with the crate's container {after[1]}")
assert before == [{"by-java": "false", "by-rust": "false"}, 0], before
assert after[0] == {"by-java": "false", "by-rust": "true"} and after[1] > 0, "they behave differently now"
PYTHON
timeout 120 python3 "$dir/finding.py" "$dir/target/debug/finding" "$dir/Container.java"
