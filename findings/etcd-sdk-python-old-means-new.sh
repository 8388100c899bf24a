#!/bin/sh
# etcd-sdk-python 0.0.7 (Python): `max_create_revision` returns the keys that were modified since
# that revision, not the keys that were created before it.
#
# The package sends the number as the minimum modification revision, and does the same for
# `min_create_revision`. Locks and queues that use this option to find their predecessors find their
# successors instead.
#
# Workaround: Omit the option and filter the result by `create_revision`.
#
# Requires Python with venv and pip and micromamba. The script fails if the behaviour changes.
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
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check etcd-sdk-python==0.0.7 protobuf==7.37.1 grpcio==1.86.1
cat > "$dir/finding.py" <<'PYTHON'
import base64
import json
import sys
import urllib.request

import pyetcd
import server

port = server.etcd(sys.argv[1])
client = pyetcd.client(port=port)
for name in "first", "second", "third":
    client.put(f"/queue/{name}", name)
second = client.get("/queue/second")[1].create_revision

found = [value.decode() for value, _ in client.get_prefix("/queue/", max_create_revision=second)]
request = {"key": "/queue/", "range_end": "/queue0"}
body = {name: base64.b64encode(key.encode()).decode() for name, key in request.items()} | {"max_create_revision": second}
with urllib.request.urlopen(f"http://127.0.0.1:{port}/v3/kv/range", json.dumps(body).encode()) as answer:
    right = [base64.b64decode(entry["value"]).decode() for entry in json.load(answer)["kvs"]]
print(f"of three, those created up to the second: {right} by etcd itself, {found} by the package")
assert right == ["first", "second"], right
assert found == ["second", "third"], "etcd-sdk-python behaves differently now"
PYTHON
timeout 60 "$dir/venv/bin/python" "$dir/finding.py" "$dir/etcd/bin/etcd"
