#!/bin/sh
# etcd 3.4.16, etcd3 1.1.2 (Node.js) and etcd3gw 2.8.0 (Python): three programs hold the lock "job"
# at the same time.
#
# The two clients do not use etcd's lock service. The service writes keys below job/, etcd3 writes
# the key job, and etcd3gw writes /locks/job. None of them checks the others' keys.
#
# Workaround: Where several languages share a lock, call the service directly by gRPC or at
# /v3/lock/lock.
#
# Requires Node.js 20 with npm, Python with venv and pip and micromamba. The script fails if the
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
PYTHON
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/etcd" --channel conda-forge etcd=3.4.16 > "$dir/log"
npm install --silent --no-fund --no-audit --prefix "$dir" etcd3@1.1.2
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check etcd3gw==2.8.0
cat > "$dir/finding.cjs" <<'JS'
const { Etcd3 } = require('etcd3');

const lock = () => new Etcd3({ hosts: process.argv[2] }).lock('job').ttl(60).acquire();
lock().then(() => console.log('gets it'), () => console.log('refused'));
JS
cat > "$dir/finding.py" <<'PYTHON'
import subprocess
import sys

import etcd3gw
import server

folder = sys.argv[1]
port = server.etcd(f"{folder}/etcd/bin/etcd")


def ask(*command):
    """Start a program that acquires and holds the lock, and return its first line of output."""
    program = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    programs.append(program)
    return program.stdout.readline().strip()


programs = []
try:
    service = ask(f"{folder}/etcd/bin/etcdctl", "--endpoints", f"127.0.0.1:{port}", "lock", "job").startswith("job/")
    node = [ask("node", f"{folder}/finding.cjs", f"127.0.0.1:{port}") for _ in range(2)]
    client = etcd3gw.client(port=port)
    python = [client.lock("job", ttl=60).acquire() for _ in range(2)]
finally:
    for program in programs:
        program.kill()
        program.wait()
print(f"etcdctl has the lock: {service}; two that ask with Node.js: {', '.join(node)}; two with Python: {python}")
assert (service, node, python) == (True, ["gets it", "refused"], [True, False]), "the clients behave differently now"
PYTHON
timeout 100 "$dir/venv/bin/python" "$dir/finding.py" "$dir"
