"""The driver of kazoo. ../test_refusals.py describes its interface."""

import logging
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.retry import KazooRetry


def multi(client, path):
    with client.transaction() as transaction:
        transaction.check(path, -1)
        transaction.set_data(path, b"a")


CALLS = {
    "create": lambda client, path: client.create(f"{path}/a/b", makepath=True),
    "set": lambda client, path: client.set(path, b"a"),
    "watch": lambda client, path: client.exists(path, watch=lambda event: None),
    "multi": multi,
    "async_create": lambda client, path: client.create_async(f"{path}/a").get(),
    "retry": lambda client, path: client.retry(client.create, f"{path}/a"),
    "Lock": lambda client, path: client.Lock(path).acquire(),
    "Election": lambda client, path: client.Election(path).run(lambda: None),
    "Party": lambda client, path: client.Party(path).join(),
    "Counter": lambda client, path: client.Counter(path) + 1,
    "put_all": lambda client, path: client.LockingQueue(path).put_all([b"a", b"b"]),
    "ChildrenWatch": lambda client, path: client.ChildrenWatch(path, lambda children: None),
    "DataWatch": lambda client, path: client.DataWatch(path, lambda data, stat: None),
}


def run(root):
    is_bounded = root.startswith("/kazoo-retry/")
    retry = KazooRetry(max_tries=4, delay=0.01) if is_bounded else None
    client = KazooClient(os.environ["HOSTS"], timeout=20, command_retry=retry)
    client.start(60)
    has_changed = threading.Event()
    client.add_listener(lambda state: has_changed.set())
    lock = client.Lock(f"{root}/lock", "holder")
    lock.acquire()
    try:
        CALLS[os.path.basename(root)](client, f"{root}/refused")
        outcome = "silent"
    except KazooException:
        outcome = "error"
    is_kept = lock.contenders() == ["holder"] and not has_changed.is_set()
    client.stop()
    client.close()
    # One system call keeps the lines of several threads apart.
    os.write(1, f"= {root} {outcome} {'kept' if is_kept else 'lost'}\n".encode())


logging.disable()
with ThreadPoolExecutor(16) as pool:
    list(pool.map(run, sys.argv[1:]))
