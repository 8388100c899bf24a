#!/bin/sh
# tooz 9.2.0 (Python) on etcd: a member that was disconnected for longer than its timeout silently
# loses its groups and locks.
#
# The heartbeat obtains a new lease but does not recreate the membership key. For locks, `heartbeat`
# and `acquired` both still return True while another member holds the lock. In addition,
# `get_groups` returns truncated member names as groups.
#
# Workaround: Check `get_members` regularly and join again. Read the lock's key from etcd before a
# critical step.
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
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/etcd" --channel conda-forge etcd=3.4.16 > "$dir/log"
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check tooz==9.2.0 etcd3gw==2.8.0
cat > "$dir/finding.py" <<'PYTHON'
import sys
import time

import server
from tooz import coordination

port = server.etcd(sys.argv[1])
link = server.Link(port)


def start(name, port):
    """Return a member with four-second leases and a thread that renews them."""
    member = coordination.get_coordinator(f"etcd3+http://127.0.0.1:{port}?api_version=v3&timeout=4", name)
    member.start(start_heart=True)
    return member


cut_off, other = start(b"cut-off", link.port), start(b"other", port)
other.create_group(b"workers").get()
for member in cut_off, other:
    member.join_group(b"workers").get()
groups = sorted(other.get_groups().get())
lock, same = (member.get_lock(b"lock") for member in (cut_off, other))
assert lock.acquire(blocking=False) and not same.acquire(blocking=False)
before = sorted(other.get_members(b"workers").get())

link.cut(seconds=12)
time.sleep(12)  # Stay connected for three times the lease duration.
after = sorted(other.get_members(b"workers").get())
locks = same.acquire(blocking=False), lock.heartbeat(), lock.acquired
print(f"groups: {groups}; members: {before}, and after a while without and one with a connection: {after}")
print("another one gets the lock: {}; who had it: heartbeat {}, acquired {}".format(*locks))
assert groups == [b"workers", b"workers/cut-of", b"workers/othe"], "tooz behaves differently now"
assert (before, after, locks) == ([b"cut-off", b"other"], [b"other"], (True, True, True)), "tooz behaves differently now"
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py" "$dir/etcd/bin/etcd"
