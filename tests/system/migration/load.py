"""The kazoo clients of the migration test. `Load` in test_migration.py describes their work."""

import os
import sys
import threading
import time
import traceback

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import BadVersionError, ConnectionLoss
from kazoo.retry import KazooRetry

hosts, pause_s = sys.argv[1], int(sys.argv[2]) / 1000
stopped = threading.Event()


def fail(message):
    print(f"kazoo: {message}", file=sys.stderr, flush=True)
    os._exit(1)


def retry(request):
    while True:
        try:
            return request()
        except ConnectionLoss:
            time.sleep(0.01)


class Client:
    def __init__(self, name):
        self.name, self.writes, self.locks, self.longest_s = name, 0, 0, 0
        reconnect = KazooRetry(max_tries=-1, delay=0.05, max_delay=0.2)
        self.session = KazooClient(hosts, timeout=30, connection_retry=reconnect)
        self.session.start(60)
        self.session.add_listener(self.on_state)
        self.session.create(f"/load/{name}/writes", makepath=True)
        self.session.create(f"/load/{name}/alive", ephemeral=True)
        self.threads = [
            threading.Thread(target=self.run, args=[it]) for it in (self.write, self.lock)
        ]
        for thread in self.threads:
            thread.start()

    def on_state(self, state):
        if state == KazooState.LOST:
            fail(f"the session of {self.name} has expired")

    def run(self, step):
        try:
            while not stopped.is_set():
                step()
                time.sleep(pause_s)
        except Exception:
            fail(traceback.format_exc())

    def write(self):
        path, start = f"/load/{self.name}/writes/{self.writes}-", time.monotonic()
        retry(lambda: self.session.create(path, b"x" * 100, sequence=True))
        self.longest_s = max(self.longest_s, time.monotonic() - start)
        self.writes += 1

    def lock(self):
        lock, counter = self.session.Lock("/load/kazoo-lock"), "/load/kazoo-counter"
        lock.acquire()
        _, stat = retry(lambda: self.session.get(counter))
        token = f"{self.name} {self.locks}".encode()
        try:
            retry(lambda: self.session.set(counter, token, stat.version))
        except BadVersionError:
            if retry(lambda: self.session.get(counter))[0] != token:
                fail("the lock has two holders")
        self.locks += 1
        retry(lock.release)


clients = [Client(f"kazoo-{number}") for number in range(2)]
for line in sys.stdin:
    if line.strip() == "stop":
        stopped.set()
        for thread in [thread for client in clients for thread in client.threads]:
            thread.join()
    fields = [f"{it.name}:{it.writes}:{it.locks}:{round(it.longest_s * 1000)}" for it in clients]
    for client in clients:
        client.longest_s = 0
    print("=", *fields, flush=True)
os._exit(0)
