"""A client that keeps an ensemble full."""

import contextlib
import itertools
import threading
import time

from kazoo.exceptions import KazooException, SystemZookeeperError

from harness.clients import connected
from harness.process import eventually

# The setting for servers that hold 16 MiB of data.
SMALL_MEMORY = f"admission.memoryBytes={64 << 20}"


@contextlib.contextmanager
def filled(servers):
    """Add data until even an empty znode is refused, and keep trying during a block."""
    is_full, has_ended = threading.Event(), threading.Event()

    def run(client):
        for size in itertools.cycle([100_000, 3000, 0]):
            try:
                while not has_ended.is_set():
                    client.create("/runaway/", bytes(size), sequence=True, makepath=True)
                return
            except KazooException as error:
                if size == 0 and isinstance(error, SystemZookeeperError):
                    is_full.set()
                time.sleep(0.02)

    with connected(servers.hosts) as client:
        thread = threading.Thread(target=run, args=(client,), daemon=True)
        thread.start()
        try:
            eventually(is_full.is_set, "the ensemble is full", 120)
            yield
        finally:
            has_ended.set()
            thread.join(60)
