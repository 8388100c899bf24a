"""Kills servers with SIGKILL under load, and checks that every server has all acknowledged writes.

Each round also rechecks some earlier rounds. The last check covers all rounds and the files.
"""

import random
import subprocess
import threading
import time

from kazoo.exceptions import KazooException, NodeExistsError
from kazoo.handlers.threading import KazooTimeoutError

from harness.clients import close, connect
from harness.process import LIMIT

WRITERS = 4
# The number of writers from earlier rounds that each round rechecks.
OLDER = 12
# The number of attempts to read a server, in case the connection is lost.
ATTEMPTS = 10


class Writer(threading.Thread):
    """Creates numbered znodes below its root, and increments the root's data."""

    def __init__(self, client, root):
        super().__init__(daemon=True)
        self.client = client
        self.root = root
        self.attempted = 0
        self.acknowledged = set()
        # The highest number that was acknowledged as the root's data.
        self.counted = 0
        self.problem = None
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.is_set():
            self.attempted += 1
            number = self.attempted
            try:
                if number % 4:
                    self.client.create(f"{self.root}/{number}", b"%d" % number)
                    self.acknowledged.add(number)
                else:
                    self.client.set(self.root, b"%d" % number)
                    self.counted = number
            except NodeExistsError:
                # Each name is tried once only.
                self.problem = f"{self.root}/{number} was there before it was written"
                return
            except KazooException:
                time.sleep(0.02)  # The write may or may not have been applied.

    def verify(self, reader):
        """Return a description of a missing or wrong write on one server, or None."""
        present = {int(name) for name in reader.get_children(self.root)}
        if missing := self.acknowledged - present:
            return f"{len(missing)} of {len(self.acknowledged)} lost below {self.root}: {sorted(missing)[:5]}"
        if strange := {number for number in present if number > self.attempted}:
            return f"no client wrote {sorted(strange)[:5]} below {self.root}"
        value = int(reader.get(self.root)[0])
        if value < self.counted:
            return f"{self.root} holds {value}, but {self.counted} was acknowledged"
        for number in random.sample(sorted(present), min(20, len(present))):
            data = reader.get(f"{self.root}/{number}")[0]
            if data != b"%d" % number:
                return f"{self.root}/{number} holds {data[:20]}"
        return None


def tree(reader, root):
    """Return the data and stat of every znode in a subtree."""
    nodes, waiting = {}, [root]
    while waiting:
        asked = [
            (path, reader.get_async(path), reader.get_children_async(path)) for path in waiting
        ]
        waiting = []
        for path, node, children in asked:
            nodes[path] = node.get(60)
            above = "" if path == "/" else path
            waiting += [f"{above}/{name}" for name in children.get(60)]
    return nodes


def read_server(ensemble, sid, writers, whole):
    """Verify the acknowledged writes on one server. Returns any problem, and the trees of the
    writers in `whole`."""
    reader = connect(ensemble.host(sid), LIMIT)
    try:
        reader.sync("/")
        for writer in writers:
            if problem := writer.verify(reader):
                return f"server {sid}: {problem}", {}
        nodes = {}
        for writer in whole:
            nodes.update(tree(reader, writer.root))
        return None, nodes
    finally:
        close(reader)


def compare(ensemble, writers, whole):
    """Verify the acknowledged writes on every server, and compare the trees of the writers in
    `whole`."""
    trees = {}
    for sid in ensemble.ids:
        for attempt in range(ATTEMPTS):
            try:
                problem, trees[sid] = read_server(ensemble, sid, writers, whole)
                break
            except (KazooException, KazooTimeoutError):
                # On a busy machine, a server may lose its leader and disconnect its clients, so
                # retry.
                ensemble.wait_serving()
        else:
            problem = f"server {sid} cannot be read in {ATTEMPTS} attempts"
        if problem:
            return problem
    first = trees[ensemble.ids[0]]
    for sid, other in trees.items():
        if other != first:
            paths = first.keys() | other.keys()
            path = min(path for path in paths if first.get(path) != other.get(path))
            return f"{path} is {other.get(path)} on server {sid}, and elsewhere {first.get(path)}"
    return None


def fsck(ensemble):
    """Run fsck on the files of every stopped server."""
    for sid in ensemble.ids:
        command = [ensemble.binary, "fsck", ensemble.home(sid)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=300)
        if done.returncode != 0:
            return f"server {sid}: fsck reports {done.stdout}{done.stderr}"
    return None


def play(ensemble, clients, number, choice, history):
    """Run one round. Returns a description of the problem, or None."""
    clients[0].retry(clients[0].ensure_path, f"/round-{number}")
    writers = []
    for index, client in enumerate(clients):
        root = f"/round-{number}/writer-{index}"
        client.retry(client.ensure_path, root)
        client.retry(client.set, root, b"0")
        writers.append(Writer(client, root))
    for writer in writers:
        writer.start()
    events = []
    for _ in range(choice.randint(1, 3)):
        time.sleep(choice.uniform(0.2, 1.0))
        victims = choice.sample(list(ensemble.ids), choice.choice([1, 1, 1, 2, 3]))
        if choice.random() < 0.4 and (leader := ensemble.leader()) and leader not in victims:
            victims[0] = leader
        victims = [sid for sid in victims if sid in ensemble.processes]
        ensemble.kill(*victims)
        events.append("+".join(map(str, sorted(victims))))
        time.sleep(choice.uniform(0.0, 0.6))
        ensemble.start_all()
        if choice.random() < 0.7:
            ensemble.wait_serving()
    leader = ensemble.wait_serving()
    time.sleep(0.3)
    for writer in writers:
        writer.stopping.set()
    for writer in writers:
        writer.join(60)
        if writer.is_alive():
            return f"a write below {writer.root} hangs"
        if writer.problem:
            return writer.problem
    older = choice.sample(history, min(OLDER, len(history)))
    history += writers
    if problem := compare(ensemble, writers + older, writers):
        return problem
    count = sum(len(writer.acknowledged) for writer in writers)
    print(
        f"round {number}: killed {', '.join(events)}; server {leader} leads; {count} creates kept"
    )
    return None


def test_no_acknowledged_write_is_lost(servers, options, rng):
    history = []
    clients = [connect(servers.hosts) for _ in range(WRITERS)]
    try:
        for number in range(1, (options.rounds or 5) + 1):
            problem = play(servers, clients, number, rng, history)
            assert not problem, f"round {number}: {problem}"
    finally:
        close(*clients)
    problem = compare(servers, history, history[-WRITERS:])
    assert not problem, problem
    servers.stop_all()
    problem = fsck(servers)
    assert not problem, problem
    total = sum(len(writer.acknowledged) for writer in history)
    print(f"{total} acknowledged creates were checked on every server")
