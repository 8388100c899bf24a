#!/bin/sh
# redis-semaphore 5.8.0 (Node.js): a client with a short `lockTimeout` evicts holders that use a
# long one.
#
# Redis stores only the time of each holder's last renewal, and each caller removes the entries that
# are older than its own timeout. The evicted holder still reports `isAcquired` until its next
# renewal.
#
# Workaround: Use the same timeout in all clients, for example by including it in the semaphore's
# name.
#
# Requires Node.js 20 with npm, Python with venv and pip and micromamba. The script fails if the
# behaviour changes.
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
npm install --silent --no-fund --no-audit --prefix "$dir" redis-semaphore@5.8.0 ioredis@6.2.0
cat > "$dir/semaphore.js" <<'JS'
const { setTimeout: sleep } = require('timers/promises');
const Redis = require('ioredis');
const { Semaphore } = require('redis-semaphore');
const client = new Redis({ port: process.argv[2] });
const place = (lockTimeout) => new Semaphore(client, 'database', 1, { lockTimeout, acquireTimeout: 500 });

async function main() {
  const job = place(60000);
  await job.acquire();
  await sleep(4000);
  const found = [await place(60000).tryAcquire(), await place(2000).tryAcquire(), job.isAcquired];
  console.log(JSON.stringify(found));
  process.exit();
}

main();
JS
cat > "$dir/finding.py" <<'PYTHON'
import json
import subprocess
import sys

import server

port = server.free_port()
server.run_beside([sys.argv[1], "--port", str(port), "--bind", "127.0.0.1", "--save", ""])
server.until_it_listens(port)
same, short, job = json.loads(subprocess.run(["node", sys.argv[2], str(port)], check=True, stdout=subprocess.PIPE).stdout)
print(f"the only place is taken; somebody with the same timeout gets it: {same}, with a short one: {short}; the first one has it: {job}")
assert (same, short, job) == (False, True, True), "redis-semaphore behaves differently now"
PYTHON
timeout 60 python3 "$dir/finding.py" "$dir/redis/bin/redis-server" "$dir/semaphore.js"
