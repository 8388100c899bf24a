"""Thousands of sessions on plain sockets. A request is a pair of an opcode and a body."""

import select
import socket
import struct
from itertools import islice

from zookeeper.wire import OPEN, Op, access, long, number, several, text

# With this timeout, no session needs to send pings.
LONG_TIMEOUT_MS = 1_800_000
LIMIT_S = 300
OPEN_ACL = access(OPEN)
EPHEMERAL, WITH_TTL = 1, 5
PING, CLOSE = (Op.PING, b""), (Op.CLOSE, b"")
IP_BIND_ADDRESS_NO_PORT = 24


def create(path, data=b"", flags=0, acl=OPEN_ACL):
    return Op.CREATE, text(path) + text(data) + acl + number(flags)


def create_ttl(path, ttl_ms):
    return Op.CREATE_TTL, create(path, flags=WITH_TTL)[1] + long(ttl_ms)


def set_data(path, data=b"x"):
    return Op.SET_DATA, text(path) + text(data) + number(-1)


def read(opcode, path, watch=False):
    return opcode, text(path) + bytes([watch])


def watch_recursively(path):
    return Op.ADD_WATCH, text(path) + number(1)


def watch_missing(paths):
    exists = number(len(paths)) + b"".join(map(text, paths))
    return Op.SET_WATCHES, long(0) + number(0) + exists + number(0)


def in_multis(requests, size):
    return ((Op.MULTI, several(batch)) for batch in batches(requests, size))


def batches(items, size):
    items = iter(items)
    while batch := list(islice(items, size)):
        yield batch


def connect(port, count, timeout_ms=LONG_TIMEOUT_MS):
    """Open `count` sessions, and return their sockets."""
    handshake = text(struct.pack(">iqiq", 0, 0, timeout_ms, 0) + text(bytes(16)) + b"\0")
    sockets = []
    # A batch fits into the smallest usual backlog.
    for batch in batches(range(count), 120):
        opened = [socket.socket() for _ in batch]
        for sock in opened:
            sock.settimeout(LIMIT_S)
            # One address has too few ports, and closed sockets must not keep theirs.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            sock.setsockopt(socket.SOL_IP, IP_BIND_ADDRESS_NO_PORT, 1)
            sock.bind((f"127.0.0.{1 + sock.fileno() % 8}", 0))
            sock.connect(("127.0.0.1", port))
            sock.sendall(handshake)
        discard(opened, 41)
        sockets += opened
    return sockets


def send(sock, requests):
    frames = (
        struct.pack(">iii", 8 + len(body), xid, opcode) + body
        for xid, (opcode, body) in enumerate(requests, 1)
    )
    sock.sendall(b"".join(frames))


def receive(sock, count):
    """Read all `count` outstanding replies, which must report success."""
    with sock.makefile("rb") as replies:
        for _ in range(count):
            reply = replies.read(int.from_bytes(replies.read(4), "big"))
            if not reply:
                raise ConnectionError("the server has closed a connection")
            assert reply[12:16] == bytes(4), f"a request has failed: {reply[:16].hex()}"
            assert reply[16:21] != number(Op.ERROR) + b"\0", "a multi has failed"


def pipeline(sock, requests, window=400):
    for batch in batches(requests, window):
        send(sock, batch)
        receive(sock, len(batch))


def on_all(sockets, requests, window=None):
    """Send `requests(index)` on each socket, and read the replies. `window` sockets send at once."""
    for batch in batches(enumerate(sockets), window):
        work = [(sock, requests(index)) for index, sock in batch]
        for sock, own in work:
            send(sock, own)
        for sock, own in work:
            receive(sock, len(own))


def discard(sockets, size):
    """Read `size` bytes from each socket, as soon as they arrive."""
    left = {sock.fileno(): (sock, size) for sock in sockets}
    with select.epoll() as poll:
        for descriptor in left:
            poll.register(descriptor, select.EPOLLIN)
        while left:
            ready = poll.poll(LIMIT_S)
            assert ready, f"{len(left)} clients have received nothing for {LIMIT_S} s"
            for descriptor, _ in ready:
                sock, missing = left.pop(descriptor)
                count = len(sock.recv(min(missing, 1 << 16)))
                if count == 0:
                    raise ConnectionError("the server has closed a connection")
                if count < missing:
                    left[descriptor] = sock, missing - count
                else:
                    poll.unregister(descriptor)
