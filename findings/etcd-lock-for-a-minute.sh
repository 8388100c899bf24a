#!/bin/sh
# etcd 3.4.16: a lock or leadership that is requested without a lease silently expires after 60
# seconds.
#
# If the request names no lease, etcd creates a 60-second lease that no client renews, and the
# response does not mention it. Rust's etcd-client 0.21.1 sends such a request for `lock("name",
# None)`. The script takes about 90 seconds.
#
# Workaround: Grant a lease, pass it in the request, and keep it alive.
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
cat > "$dir/finding.py" <<'PYTHON'
import base64
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.request import Request, urlopen

import server

port = server.etcd(sys.argv[1])
LOCK, ELECTION = (base64.b64encode(name).decode() for name in (b"lock", b"election"))  # With the same name, they would share a queue.


def ask(what, **request):
    """Send a request to etcd's JSON gateway."""
    with urlopen(Request(f"http://127.0.0.1:{port}/v3/{what}", json.dumps(request).encode())) as answer:
        return json.load(answer)


def is_there(key):
    """Return whether the owner's key exists."""
    return "kvs" in ask("kv/range", key=key)


def lock():
    """Acquire the lock and never release it."""
    return ask("lock/lock", name=LOCK)["key"]


def lead():
    """Become the leader, and never resign."""
    return ask("election/campaign", name=ELECTION, value=ELECTION)["leader"]["key"]


with ThreadPoolExecutor() as threads:
    first = [lock(), lead()]
    time.sleep(30)
    seconds = [threads.submit(lock), threads.submit(lead)]
    time.sleep(5)
    before = [(is_there(key), second.done()) for key, second in zip(first, seconds)]
    next_ones = [second.result() for second in seconds]
    after = [(is_there(key), is_there(next_one)) for key, next_one in zip(first, next_ones)]
for what, early, late in zip(("lock", "leadership"), before, after):
    print(f"{what}: the first one has it, and another one has it as well: {early} after 35 s, and later {late}")
assert (before, after) == ([(True, False)] * 2, [(False, True)] * 2), "etcd behaves differently now"
PYTHON
timeout 200 python3 "$dir/finding.py" "$dir/etcd/bin/etcd"
