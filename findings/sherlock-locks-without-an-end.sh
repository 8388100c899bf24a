#!/bin/sh
# sherlock 0.4.1 (Python): a RedisLock with `expire=None` expires immediately, so every caller
# acquires it.
#
# The Lua script compares a string with a number to detect "no expiry". The comparison is always
# false, so the script sets an expiry in the past and Redis deletes the key. `acquire` still returns
# True.
#
# Workaround: Use a long `expire`, and call `renew`.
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
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check sherlock==0.4.1 redis==8.2.1
cat > "$dir/finding.py" <<'PYTHON'
import sys

import redis
import server
from sherlock import RedisLock

port = server.free_port()
server.run_beside([sys.argv[1], "--port", str(port), "--bind", "127.0.0.1", "--save", ""])
server.until_it_listens(port)
client = redis.Redis(port=port)


def ask(expire):
    """Return whether each of two clients acquires the same lock, which neither releases."""
    locks = [RedisLock(f"lock-{expire}", client=client, expire=expire) for _ in range(2)]
    return [lock.acquire(blocking=False) for lock in locks]


found = {expire: ask(expire) for expire in (60, None)}
for expire, got in found.items():
    print(f"expire={expire}: the first one gets the lock: {got[0]}, and the second one: {got[1]}")
assert found == {60: [True, False], None: [True, True]}, "sherlock behaves differently now"
PYTHON
timeout 60 "$dir/venv/bin/python" "$dir/finding.py" "$dir/redis/bin/redis-server" 2> "$dir/log" || { cat "$dir/log"; exit 1; }
