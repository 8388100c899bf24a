#!/bin/sh
# etcd3gw 2.8.0 and aetcd 1.0.0 (Python): `with client.lock("job"):` runs its body while another
# client holds the lock.
#
# Both context managers call `acquire` and ignore its result. etcd3gw does not wait at all, and
# aetcd waits for ten seconds and then continues without the lock.
#
# Workaround: Call `acquire` directly and check its result.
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
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check etcd3gw==2.8.0 aetcd==1.0.0
cat > "$dir/finding.py" <<'PYTHON'
import asyncio
import sys

import aetcd
import etcd3gw
import server

port = server.etcd(sys.argv[1])


def with_etcd3gw():
    """Return whether each of two clients holds the lock while both are in their `with` block."""
    client = etcd3gw.client(port=port)
    with client.lock("one", ttl=60) as first, client.lock("one", ttl=60) as second:
        return first.is_acquired(), second.is_acquired()


async def with_aetcd():
    """Run the same check with aetcd."""
    async with aetcd.Client(port=port) as client:
        async with client.lock(b"two", ttl=60) as first, client.lock(b"two", ttl=60) as second:
            return await first.is_acquired(), await second.is_acquired()


found = [with_etcd3gw(), asyncio.run(with_aetcd())]
print("two are inside of `with`, who has the lock: etcd3gw {}, aetcd {}".format(*found))
assert found == [(True, False), (True, False)], "they behave differently now"
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py" "$dir/etcd/bin/etcd"
