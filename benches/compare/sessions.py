"""Times the operations of a session that need other servers, but change no znode."""

import contextlib
import random
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor

from harness.network import Writer
from harness.process import LIMIT

SYNCING_CLIENTS = 6
SYNC = struct.pack(">iii1s", 1, 9, 1, b"/")
CLOSE = struct.pack(">ii", 2, -11)
CONNECT = struct.pack(">iqi", 0, 0, 40_000)
# A connect request and its response both contain the session's id and password in this form.
NEW_SESSION = struct.pack(">qi16s", 0, 16, b"")


def connect(host, credentials=NEW_SESSION):
    """Open or resume a session. Return its connection and its credentials."""
    connection = socket.create_connection(host.split(":"), LIMIT)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    response = Writer.ask(connection, CONNECT + credentials)
    assert response[4:8] != bytes(4), "a session has expired"
    return connection, response[8 : 8 + len(NEW_SESSION)]


@contextlib.contextmanager
def session(host):
    """Yield the connection of a new session."""
    with connect(host)[0] as connection:
        yield connection
        Writer.ask(connection, CLOSE)


def repeat(action, seconds):
    """Return the durations of many calls. Random pauses keep concurrent clients out of step."""
    latencies, end = [], time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        action()
        latencies.append(time.monotonic() - began)
        time.sleep(random.uniform(0, 0.004))
    return latencies


def concurrent_syncs(host, seconds):
    """Return the latencies of several clients of one server, in seconds."""

    def sync(connection):
        assert Writer.ask(connection, SYNC)[12:16] == bytes(4), "a sync has failed"

    with contextlib.ExitStack() as stack, ThreadPoolExecutor(SYNCING_CLIENTS) as pool:
        connections = [stack.enter_context(session(host)) for _ in range(SYNCING_CLIENTS)]
        results = pool.map(lambda it: repeat(lambda: sync(it), seconds), connections)
        return [latency for latencies in results for latency in latencies]


def resumptions(host, seconds):
    """Return the times in which one session gets a new connection, in seconds."""
    connection, credentials = connect(host)

    def resume():
        nonlocal connection
        connection.close()
        connection, _ = connect(host, credentials)

    latencies = repeat(resume, seconds)
    with connection:
        Writer.ask(connection, CLOSE)
    return latencies
