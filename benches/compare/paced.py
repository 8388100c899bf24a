"""An ordinary load: clients on all servers, which send at random times with a given mean rate."""

import contextlib
import random
import select
import statistics
import struct
import time
from collections import deque

from harness.process import LIMIT

from .sessions import session

CLIENTS_PER_SERVER = 16
SET_DATA = struct.pack(">iiii1si100si", 121, 1, 5, 1, b"/", 100, b"", -1)
# A response has its length, a header and a stat.
RESPONSE_BYTES = 4 + 16 + 68


@contextlib.contextmanager
def sessions(hosts):
    """Yield the connections of new sessions on each server of a connect string."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(session(it)) for it in hosts.split(",") * CLIENTS_PER_SERVER]


def write(connections, rate, seconds):
    """Send writes without waiting for responses. Return their latencies in seconds."""
    return send(connections, SET_DATA, RESPONSE_BYTES, rate, seconds)


def send(connections, request, response_bytes, rate, seconds):
    """Repeat a request whose responses have a fixed size. Return the latencies in seconds.

    A latency counts from the time at which the request was due.
    """
    by_descriptor = {it.fileno(): (it, deque(), bytearray()) for it in connections}
    clients = list(by_descriptor.values())
    count, sent, latencies, due = round(rate * seconds), 0, [], time.monotonic()
    with select.epoll() as responses:
        for descriptor in by_descriptor:
            responses.register(descriptor, select.EPOLLIN)
        while len(latencies) < count:
            while sent < count and due <= time.monotonic():
                connection, waiting, _ = clients[sent % len(clients)]
                waiting.append(due)
                connection.sendall(request)
                sent, due = sent + 1, due + random.expovariate(rate)
            # The timeout of epoll has only whole milliseconds.
            timeout = max(0, due - time.monotonic()) if sent < count else LIMIT
            is_ready, _, _ = select.select([responses], [], [], timeout)
            assert is_ready or sent < count, "a request has no response"
            for descriptor, _ in responses.poll(0) if is_ready else ():
                connection, waiting, received = by_descriptor[descriptor]
                part = connection.recv(1 << 16)
                assert part, "a server has closed a connection"
                received += part
                while len(received) >= response_bytes:
                    assert received[16:20] == bytes(4), "a request has failed"
                    del received[:response_bytes]
                    latencies.append(time.monotonic() - waiting.popleft())
    return latencies


def percentiles_ms(latencies):
    """Return the median and the 99th percentile."""
    found = statistics.quantiles(latencies, n=100)
    return found[49] * 1000, found[98] * 1000
