#!/bin/sh
# mongo-leader 1.6.7 (Node.js): a healthy leader loses its leadership whenever its `ttl` passes, and
# notices only later.
#
# A renewal does not update the creation time on which MongoDB's TTL index is based. Another
# candidate is elected when the document expires, and the old leader continues until its next
# renewal, up to half a `ttl` later.
#
# Workaround: Call `isLeader()`, which queries the database, before each step.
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
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/mongodb" --channel conda-forge mongodb=8.3.7 > "$dir/log"
npm install --silent --no-fund --no-audit --prefix "$dir" mongo-leader@1.6.7 mongodb@6.21.0
cat > "$dir/leaders.js" <<'JS'
// Runs two candidates for 30 seconds. Prints the number of elections, and for how many tenths of a
// second both were the leader.
const { setTimeout: sleep } = require('timers/promises');
const { MongoClient } = require('mongodb');
const { Leader } = require('mongo-leader');

async function main() {
  const database = (await MongoClient.connect(`mongodb://127.0.0.1:${process.argv[2]}`)).db('test');
  const leading = new Set();
  const found = { elected: 0, both: 0 };
  for (const name of ['first', 'second']) {
    const candidate = new Leader(database, { ttl: 6000, wait: 200 });
    candidate.on('elected', () => { found.elected += 1; leading.add(name); });
    candidate.on('revoked', () => leading.delete(name));
    await candidate.start();
  }
  for (let tenth = 0; tenth < 300; tenth += 1) {
    await sleep(100);
    found.both += leading.size === 2;
  }
  console.log(JSON.stringify(found));
  process.exit();
}

main();
JS
cat > "$dir/finding.py" <<'PYTHON'
import json
import os
import subprocess
import sys

import server

folder = sys.argv[1]
port = server.free_port()
os.mkdir(f"{folder}/data")
server.run_beside([f"{folder}/mongodb/bin/mongod", "--port", str(port), "--bind_ip", "127.0.0.1", "--dbpath", f"{folder}/data"])
server.until_it_listens(port)
found = json.loads(subprocess.run(["node", f"{folder}/leaders.js", str(port)], check=True, stdout=subprocess.PIPE).stdout)
print("two healthy candidates, a ttl of 6 s, 30 s: {elected} elections, and two leaders in {both} of 300 moments".format(**found))
assert found["elected"] >= 3 and found["both"] > 10, "mongo-leader behaves differently now"
PYTHON
timeout 100 python3 "$dir/finding.py" "$dir"
