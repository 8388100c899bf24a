"""The kazoo clients of these tests. `Load` in load.py describes their work."""

import os
import random
import sys
import threading
import time
import traceback

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import BadVersionError, ConnectionLoss
from kazoo.retry import KazooRetry

hosts, pause_s = sys.argv[1], int(sys.argv[2]) / 1000
stopped = threading.Event()
threads = []


def fail(message):
    print(f"kazoo: {message}", file=sys.stderr, flush=True)
    os._exit(1)


def retry(request):
    while True:
        try:
            return request()
        except ConnectionLoss:
            time.sleep(0.01)


def connect(name):
    def on_state(state):
        if state == KazooState.LOST:
            fail(f"the session of {name} has expired")

    reconnect = KazooRetry(max_tries=-1, delay=0.05, max_delay=max(0.2, pause_s))
    session = KazooClient(hosts, timeout=30, connection_retry=reconnect)
    session.start(60)
    session.add_listener(on_state)
    return session


def repeat(step):
    def run():
        try:
            while not stopped.is_set():
                step()
                time.sleep(pause_s)
        except Exception:
            fail(traceback.format_exc())

    threads.append(threading.Thread(target=run))
    threads[-1].start()


class Client:
    def __init__(self, name):
        self.name, self.writes, self.locks, self.longest_s = name, 0, 0, 0
        self.session = connect(name)
        self.session.create(f"/load/{name}/writes", makepath=True)
        self.session.create(f"/load/{name}/alive", ephemeral=True)
        repeat(self.write)
        repeat(self.lock)

    def write(self):
        path, start = f"/load/{self.name}/writes/{self.writes}-", time.monotonic()
        retry(lambda: self.session.create(path, b"x" * 100, sequence=True))
        self.longest_s = max(self.longest_s, time.monotonic() - start)
        self.writes += 1

    def lock(self):
        lock, counter = self.session.Lock("/load/kazoo-lock"), "/load/kazoo-counter"
        lock.acquire()
        _, stat = retry(lambda: self.session.get(counter))
        # The lock is nearly always held, so that a second holder would change the counter.
        time.sleep(pause_s * random.uniform(1, 2))
        token = f"{self.name} {self.locks}".encode()
        try:
            retry(lambda: self.session.set(counter, token, stat.version))
        except BadVersionError:
            if retry(lambda: self.session.get(counter))[0] != token:
                fail("the lock has two holders")
        self.locks += 1
        retry(lock.release)


clients = [Client(f"kazoo-{number}") for number in range(2)]
reader = connect("the reader")
reader.create("/load/reader", ephemeral=True)
repeat(lambda: retry(lambda: reader.exists("/load")))
for line in sys.stdin:
    if line.strip() == "stop":
        stopped.set()
        for thread in threads:
            thread.join()
    fields = [f"{it.name}:{it.writes}:{it.locks}:{round(it.longest_s * 1000)}" for it in clients]
    for client in clients:
        client.longest_s = 0
    print("=", *fields, flush=True)
os._exit(0)
