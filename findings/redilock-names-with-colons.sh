#!/bin/sh
# python-redilock 0.6.0 (Python): `unlock` fails for a lock whose name contains a colon, such as
# "order:42".
#
# The release token contains the name between two colons, so an extra colon makes the token invalid.
# `unlock` and `extend` return False, which the context manager ignores, and the lock remains until
# its time to live has passed.
#
# Workaround: Use another separator in lock names.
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
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/redis" --channel conda-forge redis-server=8.8.0 > "$dir/log"
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check python-redilock==0.6.0 redis==8.2.1
cat > "$dir/finding.py" <<'PYTHON'
import sys

import server
from redilock.sync_redilock import DistributedLock

port = server.free_port()
server.run_beside([sys.argv[1], "--port", str(port), "--bind", "127.0.0.1", "--save", ""])
server.until_it_listens(port)
lock = DistributedLock(redis_port=port, ttl=60)

found = {}
for name in "orders", "order-42", "order:42":
    with lock(name):
        pass
    found[name] = bool(lock.lock(name, block=False))
    print(f"{name}: free after the `with`: {found[name]}")
assert found == {"orders": True, "order-42": True, "order:42": False}, "redilock behaves differently now"
PYTHON
timeout 60 "$dir/venv/bin/python" "$dir/finding.py" "$dir/redis/bin/redis-server"
