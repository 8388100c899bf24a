"""A client that uses the wire protocol directly, and standalone servers of both kinds."""

import contextlib
import enum
import os
import socket
import struct
import subprocess
import tempfile
import time

from harness.ensemble import free_ports, zookeeper_command


class Op(enum.IntEnum):
    """The opcodes of requests."""

    CLOSE = -11
    ERROR = -1
    CREATE = 1
    DELETE = 2
    EXISTS = 3
    GET_DATA = 4
    SET_DATA = 5
    GET_ACL = 6
    SET_ACL = 7
    GET_CHILDREN = 8
    SYNC = 9
    PING = 11
    GET_CHILDREN2 = 12
    CHECK = 13
    MULTI = 14
    CREATE2 = 15
    RECONFIG = 16
    CHECK_WATCHES = 17
    REMOVE_WATCHES = 18
    CREATE_CONTAINER = 19
    CREATE_TTL = 21
    MULTI_READ = 22
    AUTH = 100
    SET_WATCHES = 101
    EPHEMERALS = 103
    DESCENDANTS = 104
    SET_WATCHES2 = 105
    ADD_WATCH = 106


CREATES = {Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL}
USERS = [None, "ann", "bob"]
OPEN = [(31, "world", "anyone")]
STARTS_WITHIN = 60


def number(value):
    return struct.pack(">i", value)


def long(value):
    return struct.pack(">q", value)


def text(value):
    data = value.encode() if isinstance(value, str) else value
    return number(-1) if data is None else number(len(data)) + data


def access(entries):
    return number(len(entries)) + b"".join(
        number(bits) + text(scheme) + text(name) for bits, scheme, name in entries
    )


def several(operations):
    body = b"".join(number(kind) + b"\0" + number(-1) + content for kind, content in operations)
    return body + number(-1) + b"\1" + number(-1)


class Response:
    """Decodes a response, omitting the values that always differ between servers."""

    def __init__(self, body):
        self.body, self.at = body, 0

    def take(self, form):
        values = struct.unpack_from(form, self.body, self.at)
        self.at += struct.calcsize(form)
        return values

    def string(self):
        (length,) = self.take(">i")
        self.at += max(length, 0)
        return None if length < 0 else self.body[self.at - length : self.at].decode("latin1")

    def strings(self):
        return sorted(self.string() for _ in range(self.take(">i")[0]))

    def stat(self):
        created, changed, _, _, *versions, owner, length, children, last_child = self.take(
            ">qqqqiiiqiiq"
        )
        return *versions, owner != 0, length, children, created == changed, created == last_child

    def access(self):
        return [(*self.take(">i"), self.string(), self.string()) for _ in range(self.take(">i")[0])]

    def results(self):
        found = []
        while True:
            kind, done, _ = self.take(">i?i")
            if done:
                return found
            found.append(
                (kind, self.take(">i") if kind == Op.ERROR else self.of(kind, in_multi=True))
            )

    def of(self, kind, in_multi=False):
        """Decode the body of a successful response."""
        if not self.body or kind in (Op.DELETE, Op.CHECK):
            return None
        if kind == Op.CREATE:
            return self.string()
        if kind in (Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL, Op.GET_DATA):
            return self.string(), self.stat()
        if kind in (Op.EXISTS, Op.SET_DATA, Op.SET_ACL):
            return self.stat()
        if kind in (Op.GET_CHILDREN, Op.EPHEMERALS):
            return self.strings()
        if kind == Op.GET_CHILDREN2:
            return self.strings(), self.stat()
        if kind == Op.GET_ACL:
            return self.access(), self.stat()
        if kind in (Op.MULTI, Op.MULTI_READ) and not in_multi:
            return self.results()
        return self.body[self.at :]


class Client:
    """A session that uses the wire protocol directly."""

    def __init__(self, port, user):
        self.port, self.user, self.events = port, user, []
        self.connection = socket.create_connection(("127.0.0.1", port), 10)
        self.send(number(0) + long(0) + number(40_000) + long(0) + text(b"\0" * 16) + b"\0")
        self.frame()
        if user:
            self.ask(Op.AUTH, number(0) + text("digest") + text(f"{user}:secret"))

    def send(self, message):
        self.connection.sendall(number(len(message)) + message)

    def exactly(self, count):
        data = b""
        while len(data) < count:
            part = self.connection.recv(count - len(data))
            if not part:
                raise ConnectionError("closed")
            data += part
        return data

    def frame(self):
        return self.exactly(struct.unpack(">i", self.exactly(4))[0])

    def ask(self, kind, body):
        """Send a request, and return its error code and body. Watch events are queued."""
        self.send(number(1) + number(kind) + body)
        while True:
            frame = self.frame()
            xid, _, error = struct.unpack_from(">iqi", frame)
            if xid != -1:
                return error, None if error else Response(frame[16:]).of(kind)
            self.events.append((struct.unpack_from(">i", frame, 16)[0], frame[28:]))


class Server:
    """A server of either kind with three clients. `more` has additional configuration lines."""

    def __init__(self, command, more=""):
        self.dir = tempfile.mkdtemp(prefix="responses-")
        (self.port,) = free_ports(1)
        config = os.path.join(self.dir, "zoo.cfg")
        with open(config, "w") as file:
            file.write(
                f"dataDir={self.dir}/data\nclientPort={self.port}\nextendedTypesEnabled=true\nadmin.enableServer=false\n{more}"
            )
        with open(os.path.join(self.dir, "log"), "wb") as log:
            self.process = subprocess.Popen(
                [*command, config], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        end = time.monotonic() + STARTS_WITHIN
        while True:
            try:
                self.clients = [Client(self.port, user) for user in USERS]
                return
            except OSError:
                assert time.monotonic() < end, (
                    f"no server after {STARTS_WITHIN} s; its log is in {self.dir}"
                )
                time.sleep(0.2)

    def ask(self, number, request):
        try:
            return self.clients[number].ask(*request)
        except ConnectionError:
            self.clients[number] = Client(self.port, USERS[number])
            return "closed"

    def events(self):
        """Return the events that each client has received since the last call."""
        received = []
        for client in self.clients:
            client.ask(Op.PING, b"")
            received.append(sorted(client.events))
            client.events = []
        return received

    def close(self):
        self.process.terminate()
        self.process.wait(20)


@contextlib.contextmanager
def both_servers(keepright, lines=""):
    """Run a ZooKeeper 3.9 server and a keepright server with the same configuration."""
    java = zookeeper_command("3.9", "-Dzookeeper.extendedTypesEnabled=true")
    with (
        contextlib.closing(Server(java, lines)) as theirs,
        contextlib.closing(Server([keepright, "server", "--config"], lines)) as ours,
    ):
        yield theirs, ours
