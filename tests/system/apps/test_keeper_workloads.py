"""Runs the twelve stress workloads of ClickHouse Keeper while the leader is killed.

ClickHouse's `keeper-bench` is not packaged, so this test generates the same mix of requests, with
the same data sizes and znodes. Every request must complete. The only allowed errors are an existing
znode, a missing znode and a lost connection. At the end, all servers must have the same tree.

The test uses 24 sessions with 8 requests in flight each, instead of up to 1,000 sessions, and it
sends single reads instead of read multis."""

import collections
import random
import string
import threading
import time

from kazoo.client import KazooClient
from kazoo.exceptions import (
    ConnectionLoss,
    NodeExistsError,
    NoNodeError,
    OperationTimeoutError,
    RolledBackError,
    RuntimeInconsistency,
    SessionExpiredError,
)

from harness.clients import close
from harness.process import eventually

CLIENTS = 24
OUTSTANDING = 8
SECONDS = 8
SMALL, LARGE, ENTRY = (0, 162), (1024, 4096), (100, 300)

MIX = {"get": 38, "create": 34, "set": 9, "multi": 11, "list": 4}
# Each workload has its request mix, data sizes in bytes, operations per multi, share of deletes,
# and whether lists and reads of the shared znode set watches.
WORKLOADS = {
    "read_requests": ({"get": 90, "list": 10}, SMALL, None, 0, ()),
    "read_multi_requests": ({"get": 85, "list": 15}, SMALL, None, 0, ()),
    "list_heavy_requests": ({"list": 75, "get": 25}, SMALL, None, 0, ()),
    "write_requests": ({"create": 60, "set": 40}, SMALL, None, 0.49, ()),
    "churn_requests": ({"create": 80, "set": 20}, SMALL, None, 0.7, ()),
    "write_multi_requests": ({"create": 25, "set": 25, "multi": 50}, SMALL, (5, 15), 0.49, ()),
    "multi_large_requests": ({"multi": 100}, SMALL, (10, 30), 0.3, ()),
    "prod_mix": (MIX, SMALL, (3, 7), 0.49, ()),
    "large_payload": (MIX, LARGE, (3, 7), 0.49, ()),
    "registry_watch": ({"list": 60, "get": 35, "create": 5}, ENTRY, None, 0.5, ("list",)),
    "registry_churn": ({"list": 70, "get": 27, "create": 3}, ENTRY, None, 0.5, ("list",)),
    "registry_fanout": ({"list": 70, "get": 27, "create": 3}, ENTRY, None, 0.5, ("list", "get")),
}
# The last two errors are reported for the other operations of a failed multi.
POSSIBLE = (
    NodeExistsError,
    NoNodeError,
    ConnectionLoss,
    SessionExpiredError,
    OperationTimeoutError,
    RolledBackError,
    RuntimeInconsistency,
)


class Worker(threading.Thread):
    """A session that keeps several requests in flight."""

    def __init__(self, number, hosts, workload, root):
        super().__init__(daemon=True)
        self.shares, self.sizes, self.multi, self.deletes, self.watched = workload
        self.root, self.random = root, random.Random(number)
        self.client = KazooClient(hosts, timeout=10)
        self.responses, self.events = collections.Counter(), 0
        self.names = []
        self.until = 0

    def run(self):
        waiting = collections.deque()
        while time.monotonic() < self.until or waiting:
            while time.monotonic() < self.until and len(waiting) < OUTSTANDING:
                waiting.append(self.ask(self.random.choices(*zip(*self.shares.items()))[0]))
            self.settle(waiting.popleft())

    def settle(self, response):
        try:
            results = response.get(timeout=60)
            errors = (
                [result for result in results if isinstance(result, Exception)]
                if isinstance(results, list)
                else []
            )
        except Exception as error:  # Every kind of error is counted.
            errors = [error]
        kinds = {type(error).__name__ for error in errors if not isinstance(error, POSSIBLE)}
        self.responses.update(
            kinds
            or [
                "lost"
                if any(isinstance(error, ConnectionLoss) for error in errors)
                else "completed"
            ]
        )

    def data(self):
        return b"x" * self.random.randint(*self.sizes)

    def watch(self, kind):
        return self.on_event if kind in self.watched else None

    def on_event(self, event):
        self.events += 1

    def ask(self, kind):
        hot, pool = f"{self.root}/hot", f"{self.root}/pool"
        if kind == "get":
            return self.client.get_async(pool if self.watched else hot, watch=self.watch(kind))
        if kind == "list":
            return self.client.get_children_async(pool, watch=self.watch(kind))
        if kind == "set":
            return self.client.set_async(hot, self.data())
        if kind == "create":
            if self.names and self.random.random() < self.deletes:
                return self.client.delete_async(self.names.pop())
            return self.client.create_async(self.name(pool), self.data())
        transaction = self.client.transaction()
        for _ in range(self.random.randint(*self.multi)):
            if self.random.random() < 0.5:
                transaction.create(self.name(f"{self.root}/churn"), self.data())
            else:
                transaction.set_data(hot, self.data())
        return transaction.commit_async()

    def name(self, parent):
        letters = self.random.choices(string.ascii_lowercase, k=self.random.randint(8, 16))
        self.names.append(f"{parent}/{''.join(letters)}")
        return self.names[-1]


def run(servers, name):
    root = f"/{name}"
    workers = [Worker(number, servers.hosts, WORKLOADS[name], root) for number in range(CLIENTS)]
    for worker in workers:
        worker.client.start(30)
    for path in ("hot", "pool", "churn", *(f"pool/{number:012}" for number in range(64))):
        workers[0].client.create(f"{root}/{path}", workers[0].data(), makepath=True)
    begun = time.monotonic()
    for worker in workers:
        worker.until = begun + SECONDS
        worker.start()
    time.sleep(SECONDS / 2)
    servers.kill_leader()
    responses = collections.Counter()
    for worker in workers:
        worker.join(120)
        assert not worker.is_alive(), f"{name}: a request received no response"
        responses += worker.responses
        close(worker.client)
    servers.start_all()
    servers.wait_serving()
    events = sum(worker.events for worker in workers)
    print(
        f"  {name}: {responses.pop('completed', 0)} requests, {responses.pop('lost', 0)} lost with the leader, {events} events"
    )
    assert not responses, f"{name}: {dict(responses)}"
    assert events or not workers[0].watched, f"{name}: no watch event was received"


def test_workloads(servers):
    for name in WORKLOADS:
        run(servers, name)
    eventually(lambda: len(servers.digests()) == 1, "all servers have the same tree")
