"""Loads of clients that rarely write: reads, pings, short sessions and events.

A load is a context manager that takes a connect string. It yields a function that runs for about
the given seconds, and returns its number of operations.
"""

import contextlib
import itertools
import random
import resource
import socket
import struct
import time

from harness.network import Writer, receive
from harness.process import LIMIT

from . import paced
from .sessions import CLOSE, CONNECT, NEW_SESSION, session

GET_DATA = struct.pack(">iiii1s?", 14, 1, 4, 1, b"/", False)
PING = struct.pack(">iii", 8, -2, 11)
# A response has its length and a header. That of a read also has 100 bytes of data and a stat.
PING_BYTES = 4 + 16
DATA_BYTES = PING_BYTES + 4 + 100 + 68
WATCH_ROOT = struct.pack(">iii1si", 1, 106, 1, b"/", 0)
OPEN_ACL = struct.pack(">iii5si6s", 1, 31, 5, b"world", 6, b"anyone")
CREATE_MEMBER = struct.pack(">iii8si", 1, 1, 8, b"/member-", 0) + OPEN_ACL + struct.pack(">i", 3)
# The number of handshakes in flight, which must fit in ZooKeeper's backlog of 50 for each server.
HANDSHAKES = 90


@contextlib.contextmanager
def reads(hosts, rate=500):
    """Clients that read a znode at random times."""
    with paced.sessions(hosts) as connections:
        paced.write(connections, 1000, 0.1)
        yield lambda seconds: len(paced.send(connections, GET_DATA, DATA_BYTES, rate, seconds))


@contextlib.contextmanager
def pings(hosts, count=5000, rate=500):
    """Idle sessions that take turns to send a ping."""
    with crowd(hosts, count) as connections:
        turns = itertools.cycle(connections)

        def run(seconds):
            some = list(itertools.islice(turns, min(count, round(rate * seconds))))
            return len(paced.send(some, PING, PING_BYTES, rate, seconds))

        yield run


@contextlib.contextmanager
def short_sessions(hosts, rate=100):
    """Sessions that create one ephemeral znode and end."""

    def run(seconds):
        count, due = round(rate * seconds), time.monotonic()
        for host in itertools.islice(itertools.cycle(hosts.split(",")), count):
            due += random.expovariate(rate)
            time.sleep(max(0, due - time.monotonic()))
            with session(host) as connection:
                assert Writer.ask(connection, CREATE_MEMBER)[12:16] == bytes(4), "a create failed"
        return count

    yield run


@contextlib.contextmanager
def events(hosts, count=1000, rate=10):
    """Persistent watches of a znode that another client changes."""
    with session(hosts.split(",")[0]) as writer, crowd(hosts, count) as watchers:
        ask_all(watchers, WATCH_ROOT)

        def run(seconds):
            changes = max(1, round(rate * seconds))
            for _ in range(changes):
                Writer.ask(writer, paced.SET_DATA[4:])
                for watcher in watchers:
                    read_frame(watcher)
            return changes * count

        yield run


@contextlib.contextmanager
def crowd(hosts, count):
    """Yield the connections of many new sessions, which are spread over all servers."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    addresses = itertools.cycle(host.split(":") for host in hosts.split(","))
    with contextlib.ExitStack() as stack:
        connections = []
        # This keeps a low descriptor free, because `select` accepts no others.
        with socket.socket():
            while missing := count - len(connections):
                new = itertools.islice(addresses, min(missing, HANDSHAKES))
                new = [stack.enter_context(socket.create_connection(it, LIMIT)) for it in new]
                ask_all(new, CONNECT + NEW_SESSION)
                connections += new
        yield connections
        ask_all(connections, CLOSE)


def ask_all(connections, request):
    """Send a request on each connection, and wait for all responses."""
    for connection in connections:
        connection.sendall(struct.pack(">i", len(request)) + request)
    for connection in connections:
        read_frame(connection)


def read_frame(connection):
    return receive(connection, struct.unpack(">i", receive(connection, 4))[0])
