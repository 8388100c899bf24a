"""A soak test with a mixed workload.

Each minute, it prints the servers' resource usage (memory, files, descriptors, watches, sessions),
the largest replication lag and the highest latency. After the clients disconnect, their resources
must be released, and all servers must have the same tree.
"""

import random
import threading
import time

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from harness.clients import close

CLIENTS = 12
# The number of znodes that each client has at a time.
ZNODES = 200
# The allowed growth between the end of the first minute, which is the warm-up, and the end.
MORE_MEMORY_MB = 60
MORE_FILES_MB = 20
MORE_DESCRIPTORS = 5
# The history grows until it has its share of the disk, which is 15 MB with these lines.
SETTINGS = ["admission.diskBytes=250000000", "history.diskPercent=6"]
# The time in seconds that the servers may take to converge after the last write.
TIMEOUT_S = 30


class Worker(threading.Thread):
    """A client that creates, sets, reads, watches and deletes, and occasionally opens a new
    session."""

    def __init__(self, number, host, until):
        super().__init__(daemon=True)
        self.root, self.host, self.until = f"/soak-{number}", host, until
        self.random = random.Random(number)
        self.done, self.slowest = 0, 0.0

    def run(self):
        while time.monotonic() < self.until:
            client = KazooClient(self.host, timeout=6)
            client.start(20)
            try:
                client.ensure_path(self.root)
                client.add_auth("digest", f"{self.root}:secret")
                for _ in range(self.random.randrange(200, 2000)):
                    if time.monotonic() >= self.until:
                        break
                    self.step(client)
            finally:
                close(client)

    def step(self, client):
        path = f"{self.root}/{self.random.randrange(ZNODES)}"
        data = b"x" * self.random.randrange(2000)
        kind = self.random.randrange(6)
        begun = time.monotonic()
        try:
            if kind == 0:
                client.create(path, data, ephemeral=self.random.random() < 0.2)
            elif kind == 1:
                client.delete(path)
            elif kind == 2:
                client.set(path, data)
            elif kind == 3:
                client.get_children(self.root, watch=lambda event: None)
            elif kind == 4:
                client.get(path, watch=lambda event: None)
            else:
                transaction = client.transaction()
                transaction.check(self.root, -1)
                transaction.set_data(path, data)
                transaction.commit()
        except KazooException:
            pass  # The znode already exists or is missing.
        self.done += 1
        self.slowest = max(self.slowest, time.monotonic() - begun)


def metrics(ensemble, sid):
    """Return a server's `mntr` metrics and its memory in MB."""
    found = ensemble.metrics(sid)
    with open(f"/proc/{ensemble.processes[sid].pid}/status") as status:
        memory = next(int(line.split()[1]) for line in status if line.startswith("VmRSS"))
    return {
        "memory": memory // 1024,
        "files": ensemble.stored_bytes(sid) // 1_000_000,
        "descriptors": int(found["zk_open_file_descriptor_count"]),
        "watches": int(found["zk_watch_count"]),
        "sessions": int(found["zk_global_sessions"]),
        "zxid": int(found["zk_current_zxid"]),
    }


def report(ensemble, workers, minute):
    """Print and return the maximum of each metric over all servers."""
    every = [metrics(ensemble, sid) for sid in ensemble.ids]
    most = {name: max(one[name] for one in every) for name in every[0]}
    behind = most["zxid"] - min(one["zxid"] for one in every)
    slowest = max(worker.slowest for worker in workers)
    for worker in workers:
        worker.slowest = 0.0
    print(
        f"minute {minute}: {sum(worker.done for worker in workers)} operations, {most['memory']} MB, {most['files']} MB of files, "
        f"{most['descriptors']} descriptors, {most['watches']} watches, {most['sessions']} sessions, {behind} transactions behind, "
        f"slowest {1000 * slowest:.0f} ms",
        flush=True,
    )
    return most


def test_resource_usage_does_not_grow(start_servers, options):
    minutes = max(1, round(options.minutes or 20))
    ensemble = start_servers(SETTINGS)
    until = time.monotonic() + 60 * minutes
    workers = [Worker(n, ensemble.host(n % 3 + 1), until) for n in range(CLIENTS)]
    for worker in workers:
        worker.start()
    first = None
    for minute in range(1, minutes + 1):
        time.sleep(max(0, until - 60 * (minutes - minute) - time.monotonic()))
        ensemble.check_alive()
        last = report(ensemble, workers, minute)
        first = first or last
    for worker in workers:
        worker.join(60)
    end = time.monotonic() + TIMEOUT_S
    while time.monotonic() < end:
        left = report(ensemble, workers, "after the end")
        trees = ensemble.digests()
        if len(trees) == 1 and left["watches"] == left["sessions"] == 0:
            break
        time.sleep(2)
    assert len(trees) == 1, f"the trees differ: {trees}"
    assert left["watches"] == left["sessions"] == 0, f"something is left: {left}"
    assert left["memory"] <= first["memory"] + MORE_MEMORY_MB, f"memory has grown: {first}, {left}"
    assert left["files"] <= first["files"] + MORE_FILES_MB, (
        f"the directories have grown: {first}, {left}"
    )
    assert left["descriptors"] <= first["descriptors"] + MORE_DESCRIPTORS, f"{first}, {left}"
    print("nothing has grown, and the trees are the same")
