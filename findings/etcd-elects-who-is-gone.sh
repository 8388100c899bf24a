#!/bin/sh
# etcd3 1.1.2 (Node.js) and the election service of etcd 3.4.16: a candidate whose lease expired
# while it waited is elected together with the real leader.
#
# A campaign waits only for the earlier keys to disappear. It does not check that its own key still
# exists, so both it and the next candidate are reported as leaders. Starting a new campaign after
# the "error" event does not stop the old one.
#
# Workaround: With etcd3, remove the old campaign's "elected" listener on "error". With the service,
# check that the returned key exists.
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
npm install --silent --no-fund --no-audit --prefix "$dir" etcd3@1.1.2
cat > "$dir/election.js" <<'JS'
const { setTimeout: sleep } = require('timers/promises');
const { Etcd3 } = require('etcd3');
const [near, far] = process.argv.slice(2).map((port) => new Etcd3({ hosts: `127.0.0.1:${port}` }));

function run(client, name) {
  const campaign = client.election('job', 5).campaign(name);
  campaign.on('elected', () => console.log(`${name} leads`));
  campaign.on('error', () => {
    console.log(`${name} stops`);
    setTimeout(run, 1000, client, name);
  });
  return campaign;
}

async function main() {
  const first = run(near, 'first');
  await sleep(2000);
  run(far, 'second');
  await sleep(2000);
  run(near, 'third');
  await sleep(2000);
  console.log('cut');
  process.stdin.once('data', async () => {
    await first.resign();
    await sleep(10000);
    console.log(`the leader: ${await near.election('job').leader()}`);
    process.exit();
  });
}

main();
JS
cat > "$dir/finding.py" <<'PYTHON'
import base64
import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.request import Request, urlopen

import server

port = server.etcd(sys.argv[1])


def elected_by_node():
    """Disconnect the second of three candidates, let the first resign, and return their output."""
    link = server.Link(port)
    command = ["node", sys.argv[2], str(port), str(link.port)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as candidates:
        while candidates.stdout.readline() != "cut\n":
            pass
        link.cut(seconds=10)
        assert candidates.stdout.readline() == "second stops\n"
        time.sleep(10)
        print("go on", file=candidates.stdin, flush=True)
        return sorted(candidates.stdout.read().splitlines())


def ask(what, **request):
    """Send a request to etcd's JSON gateway."""
    with urlopen(Request(f"http://127.0.0.1:{port}/v3/{what}", json.dumps(request).encode())) as answer:
        return json.load(answer)


def elected_by_etcd():
    """Return whether each of two waiting candidates still has its key when it is elected. The lease
    of one expires before the leader resigns."""
    name = base64.b64encode(b"name").decode()
    first, second, third = (ask("lease/grant", TTL=ttl)["ID"] for ttl in (600, 5, 600))
    leader = ask("election/campaign", name=name, lease=first)["leader"]
    with ThreadPoolExecutor() as threads:
        campaigns = []
        for lease in second, third:
            campaigns.append(threads.submit(ask, "election/campaign", name=name, lease=lease))
            while "keys" not in ask("lease/timetolive", ID=lease, keys=True):
                time.sleep(0.1)  # Wait until the candidate is queued.
        while ask("lease/timetolive", ID=second).get("TTL") != "-1":
            time.sleep(0.5)
        ask("election/resign", leader=leader)
        return ["kvs" in ask("kv/range", key=campaign.result(30)["leader"]["key"]) for campaign in campaigns]


found = elected_by_node(), elected_by_etcd()
print("etcd3, when the first one resigns: {}\netcd: two are elected, whose keys exist: {}".format(*found))
assert found == (["second leads", "the leader: third", "third leads"], [False, True]), "they behave differently now"
PYTHON
timeout 200 python3 "$dir/finding.py" "$dir/etcd/bin/etcd" "$dir/election.js"
