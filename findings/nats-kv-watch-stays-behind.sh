#!/bin/sh
# @nats-io/kv 3.4.0 (Node.js) with nats-server 2.9.10: after a reconnect, a watch misses the last
# change until another change occurs.
#
# The client ignores the sequence number in the server's heartbeats and detects the gap only with
# the next message. A watch with `UpdatesOnly` that has received nothing yet then replays the whole
# history as updates. The script takes about 90 seconds.
#
# Workaround: Start a new watch on the "reconnect" status event, and compare each `revision` with
# the last one processed.
#
# Requires Node.js 20 with npm, Python with venv and pip and Debian 12's package lists. The script
# fails if the behaviour changes.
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
(cd "$dir" && apt-get download nats-server=2.9.10-1+b3 > log 2>&1 && dpkg-deb -x nats-server_*.deb .)
npm install --silent --no-fund --no-audit --prefix "$dir" @nats-io/kv@3.4.0 @nats-io/transport-node@3.4.0
cat > "$dir/watch.js" <<'JS'
const { connect } = require('@nats-io/transport-node');
const { Kvm, KvWatchInclude } = require('@nats-io/kv');
const heard = { all: [], new: [] };

async function watch(bucket, name, include) {
  for await (const entry of await bucket.watch({ include })) {
    heard[name].push(`${entry.key}=${entry.string()}`);
  }
}

async function main() {
  const [near, far] = await Promise.all(process.argv.slice(2).map((port) => connect({ port, maxReconnectAttempts: -1 })));
  const bucket = await new Kvm(near).create('switches', { history: 5 });
  await bucket.put('pump', 'on');
  await bucket.put('pump', 'off');
  const watched = await new Kvm(far).open('switches');
  watch(watched, 'all', KvWatchInclude.LastValue);
  watch(watched, 'new', KvWatchInclude.UpdatesOnly);
  setTimeout(() => console.log('watching'), 3000);
  // Each input line is a change. After the given delay, print all events received so far.
  require('readline').createInterface({ input: process.stdin }).on('line', async (line) => {
    const [key, value, seconds] = line.split(' ');
    await bucket.put(key, value);
    console.log('done');
    setTimeout(() => console.log(JSON.stringify(heard)), seconds * 1000);
  });
}

main();
JS
cat > "$dir/finding.py" <<'PYTHON'
import json
import subprocess
import sys
import time

import server

folder = sys.argv[1]
port = server.free_port()
server.run_beside([f"{folder}/usr/sbin/nats-server", "-a", "127.0.0.1", "-p", str(port), "-js", "-sd", f"{folder}/data"])
server.until_it_listens(port)
link = server.Link(port)
watcher = subprocess.Popen(
    ["node", f"{folder}/watch.js", str(port), str(link.port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
)


def change(key, value, seconds, is_lost):
    """Change a key, wait some seconds, and return all events that the two watches have received."""
    link.drops_responses = is_lost
    print(key, value, seconds, file=watcher.stdin, flush=True)
    assert watcher.stdout.readline() == "done\n"
    if is_lost:
        time.sleep(1)
        link.cut()
    return json.loads(watcher.stdout.readline())


try:
    assert watcher.stdout.readline() == "watching\n"
    later = change("light", "on", 70, is_lost=True)  # The server sends a heartbeat every 30 seconds.
    last = change("door", "open", 5, is_lost=False)
finally:
    watcher.kill()
    watcher.wait()
print(f"70 s after the connection was lost with light=on: {later}\nafter door=open: {last}")
assert later == {"all": ["pump=off"], "new": []}, "the client behaves differently now"
everything = ["pump=on", "pump=off", "light=on", "door=open"]
assert last == {"all": everything[1:], "new": everything}, "the client behaves differently now"
PYTHON
timeout 200 python3 "$dir/finding.py" "$dir"
