#!/bin/sh
# kube-leader-election 0.44.0 (Rust): after the leader fails, two concurrent candidates both acquire
# the lease.
#
# The package reads the expired lease and writes its own name without the resource version that it
# read, so the API server accepts both writes. The first candidate notices only at its next renewal.
#
# Workaround: Check the lease again after a short delay before starting to lead.
#
# Requires Python with venv and pip, cargo, micromamba and openssl. The script fails if the
# behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cat > "$dir/server.py" <<'PYTHON'
import atexit
import logging
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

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


def etcd(program):
    """Start etcd and return its port."""
    folder = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    port = free_port()
    clients, peers = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{free_port()}"
    flags = {"data-dir": folder, "listen-client-urls": clients, "advertise-client-urls": clients, "listen-peer-urls": peers}
    flags |= {"initial-advertise-peer-urls": peers, "initial-cluster": f"default={peers}"}
    run_beside([program, *(f"--{name}={value}" for name, value in flags.items())])
    until_it_listens(port)
    return port


def kubernetes(folder):
    """Start a Kubernetes API server with its etcd, and return its HTTPS port."""
    subprocess.run(["openssl", "genrsa", "-out", f"{folder}/accounts.key", "2048"], check=True, stderr=subprocess.DEVNULL)
    with open(f"{folder}/tokens", "w", encoding="utf-8") as tokens:
        tokens.write("token,tester,1,system:masters\n")
    port = free_port()
    flags = {
        "etcd-servers": f"http://127.0.0.1:{etcd(f'{folder}/servers/bin/etcd')}",
        "bind-address": "127.0.0.1",
        "secure-port": port,
        "cert-dir": folder,
        "service-cluster-ip-range": "10.0.0.0/24",
        "service-account-issuer": "https://example.org",
        "service-account-key-file": f"{folder}/accounts.key",
        "service-account-signing-key-file": f"{folder}/accounts.key",
        "authorization-mode": "AlwaysAllow",
        "token-auth-file": f"{folder}/tokens",
    }
    run_beside([f"{folder}/servers/bin/kube-apiserver", *(f"--{name}={value}" for name, value in flags.items())])
    until_it_listens(port)
    namespace = f"https://127.0.0.1:{port}/api/v1/namespaces/default"
    request = urllib.request.Request(namespace, headers={"Authorization": "Bearer token"})
    while True:
        try:
            urllib.request.urlopen(request, context=ssl._create_unverified_context()).close()
            return port
        except urllib.error.HTTPError:  # The namespace is created a little later.
            time.sleep(0.5)
PYTHON
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/servers" --channel conda-forge \
    etcd=3.4.16 kubernetes-server=1.34.3 kubernetes-client=1.34.3 > "$dir/log"
mkdir "$dir/src"
cat > "$dir/Cargo.toml" <<'TOML'
[package]
name = "finding"
version = "0.0.0"
edition = "2021"
[profile.dev]
debug = false
[dependencies]
kube-leader-election = "=0.44.0"
kube = { version = "=4.2.1", default-features = false, features = ["client"] }
k8s-openapi = { version = "=0.28.0", features = ["v1_32"] }
tokio = { version = "=1.54.1", features = ["macros", "rt", "time"] }
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use std::time::Duration;

use kube_leader_election::{LeaseLock, LeaseLockParams, LeaseLockResult};

fn candidate(client: &kube::Client, name: &str) -> LeaseLock {
    let (lease_name, holder_id) = ("job".into(), name.into());
    LeaseLock::new(client.clone(), "default", LeaseLockParams { lease_name, holder_id, lease_ttl: Duration::from_secs(3) })
}

async fn leads(candidate: &LeaseLock) -> bool {
    matches!(candidate.try_acquire_or_renew().await.expect("an answer"), LeaseLockResult::Acquired(_))
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let server = std::env::args().nth(1).expect("a server").parse().expect("a URL");
    let client = kube::Client::try_from(kube::Config::new(server)).expect("a client");
    assert!(leads(&candidate(&client, "old")).await);
    tokio::time::sleep(Duration::from_secs(5)).await; // The old leader stops renewing, and its lease expires.
    let [first, second] = ["first", "second"].map(|name| candidate(&client, name));
    let both = tokio::join!(leads(&first), leads(&second));
    println!("two candidates ask at the same time, and are told that they lead: {both:?}");
}
RUST
# The package accepts any newer k8s-openapi, but compiles only with the version that kube uses.
cargo generate-lockfile --quiet --manifest-path "$dir/Cargo.toml"
newer="$(sed -n '/^name = "k8s-openapi"$/{n;s/version = "\(.*\)"/\1/p}' "$dir/Cargo.lock" | grep -v '^0\.28\.0$' || true)"
[ -z "$newer" ] || cargo update --quiet --manifest-path "$dir/Cargo.toml" --package "k8s-openapi@$newer" --precise 0.28.0
cargo build --quiet --manifest-path "$dir/Cargo.toml" --target-dir "$dir/target"
cat > "$dir/finding.py" <<'PYTHON'
import subprocess
import sys

import server

folder = sys.argv[1]
api = f"https://127.0.0.1:{server.kubernetes(folder)}"
port = server.free_port()
kubectl = [f"{folder}/servers/bin/kubectl", "--server", api, "--token", "token", "--insecure-skip-tls-verify"]
server.run_beside([*kubectl, "proxy", "--port", str(port)])  # With the proxy, the program does not need TLS.
server.until_it_listens(port)
program = [f"{folder}/target/debug/finding", f"http://127.0.0.1:{port}"]
found = subprocess.run(program, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
print(found)
assert found.endswith("(true, true)"), "the package behaves differently now"
PYTHON
timeout 200 python3 "$dir/finding.py" "$dir"
