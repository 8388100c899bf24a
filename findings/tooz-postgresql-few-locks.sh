#!/bin/sh
# tooz 9.2.0 (Python) on PostgreSQL: there are only 65,536 distinct locks, so unrelated names
# collide.
#
# PostgreSQL advisory locks have 64-bit keys, but tooz uses only two bytes of the name's MD5 hash.
# With 300 names, the probability of a collision is about one half.
#
# Workaround: Use another driver if there is one lock per tenant, volume or instance.
#
# Requires Python with venv and pip and micromamba. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cat > "$dir/server.py" <<'PYTHON'
import atexit
import logging
import signal
import socket
import subprocess
import sys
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
PYTHON
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/postgresql" --channel conda-forge postgresql=18.6 > "$dir/log"
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check tooz==9.2.0 psycopg2-binary==2.9.11
mkdir "$dir/data"
as=""
if [ "$(id -u)" = 0 ]; then # PostgreSQL does not run as root.
    chmod 755 "$dir"
    chown nobody "$dir/data"
    as="setpriv --reuid=nobody --clear-groups"
fi
$as "$dir/postgresql/bin/initdb" --pgdata="$dir/data" --auth=trust --username=tooz > "$dir/log"
cat > "$dir/finding.py" <<'PYTHON'
import hashlib
import sys

import server
from tooz import coordination

port = server.free_port()
server.run_beside([*sys.argv[1:], "-c", f"port={port}", "-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories="])
server.until_it_listens(port)
coordinator = coordination.get_coordinator(f"postgresql://tooz@127.0.0.1:{port}/postgres", b"member")
coordinator.start()

seen = {}
for number in range(65537):
    name = b"job-%d" % number
    start = hashlib.md5(name).digest()[:2]
    if start in seen:
        break
    seen[start] = name
one, other, third = seen[start], name, b"job-%d" % (number + 1)
held = coordinator.get_lock(one)
got = [held.acquire(), coordinator.get_lock(other).acquire(blocking=False), coordinator.get_lock(third).acquire(blocking=False)]
print(f"{one.decode()}: {got[0]}, and while that is held, {other.decode()}: {got[1]}, {third.decode()}: {got[2]}")
assert got == [True, False, True], "tooz behaves differently now"
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py" $as "$dir/postgresql/bin/postgres" -D "$dir/data"
