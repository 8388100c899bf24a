"""Sends the same random requests to Apache ZooKeeper 3.9 and keepright, and compares the responses.

A seed determines the requests. They include every operation, often with invalid paths, flags,
versions or ACLs. Three clients send them in turn, and two of the clients are authenticated. The
comparison ignores zxids, times and session ids. The requests avoid the intended differences in
spec/deviations.toml.

With an even seed, all znodes have an open ACL, and watch events are compared too. Watches on
unreadable znodes differ by design (D98).
"""

import os
import random
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time

from kazoo.security import make_digest_acl_credential

from ensemble import free_ports

CREATE, DELETE, EXISTS, GET_DATA, SET_DATA, GET_ACL, SET_ACL, GET_CHILDREN, PING = 1, 2, 3, 4, 5, 6, 7, 8, 11
GET_CHILDREN2, CHECK, MULTI, CREATE2, CHECK_WATCHES, REMOVE_WATCHES = 12, 13, 14, 15, 17, 18
CREATE_CONTAINER, CREATE_TTL, MULTI_READ, AUTH, EPHEMERALS, DESCENDANTS, ADD_WATCH = 19, 21, 22, 100, 103, 104, 106
ERROR = -1
CREATES = {CREATE, CREATE2, CREATE_CONTAINER, CREATE_TTL}
USERS = [None, "ann", "bob"]
GOOD = ["/a", "/a/b", "/a/b/c", "/a/x", "/d", "/d/e", "/f"]
BAD = ["a", "/a/", "/a//b", "/a/.", "//", "/\x01", "/zookeeper/quota", "/zookeeper/config"]
OPEN = [(31, "world", "anyone")]
# The interval at which the script collects the clients' watch events.
ROUND = 10
STARTS_WITHIN = 60


def number(value):
    return struct.pack(">i", value)


def long(value):
    return struct.pack(">q", value)


def text(value):
    data = value.encode() if isinstance(value, str) else value
    return number(-1) if data is None else number(len(data)) + data


def access(entries):
    return number(len(entries)) + b"".join(number(bits) + text(scheme) + text(name) for bits, scheme, name in entries)


class Requests:
    """Generates the requests for a seed."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.all_open = seed % 2 == 0

    def path(self):
        return self.random.choice(GOOD if self.random.random() < 0.9 else BAD)

    def version(self):
        return number(self.random.choice([-1, -1, -1, 0, 1, 2, -2]))

    def data(self):
        return text(self.random.choice([b"", b"x", b"hello", None, b"\xff" * 5]))

    def access(self):
        if self.all_open or self.random.random() < 0.7:
            return access(OPEN)
        digests = [("digest", make_digest_acl_credential(user, "secret")) for user in USERS[1:]]
        whom = [*digests, ("world", "anyone"), ("auth", ""), ("ip", "127.0.0.1"), ("ip", "10.0.0.0/8"), ("world", "x")]
        count = self.random.randrange(3)
        return access([(self.random.choice([1, 2, 4, 8, 16, 31]), *self.random.choice(whom)) for _ in range(count)])

    def change(self, in_multi):
        kind = self.random.choice([CREATE, CREATE2, CREATE_CONTAINER, CREATE_TTL, DELETE, SET_DATA, CHECK if in_multi else SET_ACL])
        name = self.path()
        path = text(name)
        if kind in CREATES:
            flags = self.random.choice([0, 0, 0, 1, 2, 3, 4, 5, 6, 7])
            if name.startswith("/zookeeper"):
                flags = 0  # keepright has one more znode there (D41), which affects sequence numbers.
            if kind == CREATE_TTL and not in_multi:
                flags = 5 if name.startswith("/zookeeper") else self.random.choice([5, 6])
            ttl = long(100_000) if kind == CREATE_TTL else b""
            return kind, path + self.data() + self.access() + number(flags) + ttl
        if kind == SET_DATA:
            return kind, path + self.data() + self.version()
        if kind == SET_ACL:
            return kind, path + self.access() + self.version()
        return kind, path + self.version()

    def read(self):
        kinds = [EXISTS, GET_DATA, GET_CHILDREN, GET_CHILDREN2, GET_ACL, EPHEMERALS, DESCENDANTS, ADD_WATCH]
        kind = self.random.choice(kinds + [CHECK_WATCHES, REMOVE_WATCHES] * self.all_open)
        path = text(self.path())
        if kind in (EXISTS, GET_DATA, GET_CHILDREN, GET_CHILDREN2):
            return kind, path + bytes([self.random.random() < 0.5])
        if kind == ADD_WATCH:
            return kind, path + number(self.random.randrange(3))
        if kind in (CHECK_WATCHES, REMOVE_WATCHES):
            return kind, path + number(self.random.randrange(1, 7))
        return kind, path

    def next(self):
        lot = self.random.random()
        if lot < 0.45:
            return self.change(in_multi=False)
        if lot < 0.85:
            return self.read()
        if lot < 0.95:
            return MULTI, several(self.change(in_multi=True) for _ in range(self.random.randrange(1, 5)))
        reads = ((self.random.choice([GET_DATA, GET_CHILDREN]), text(self.path()) + b"\0") for _ in range(3))
        return MULTI_READ, several(reads)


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
        created, changed, _, _, *versions, owner, length, children, last_child = self.take(">qqqqiiiqiiq")
        return *versions, owner != 0, length, children, created == changed, created == last_child

    def access(self):
        return [(*self.take(">i"), self.string(), self.string()) for _ in range(self.take(">i")[0])]

    def results(self):
        found = []
        while True:
            kind, done, _ = self.take(">i?i")
            if done:
                return found
            found.append((kind, self.take(">i") if kind == ERROR else self.of(kind, in_multi=True)))

    def of(self, kind, in_multi=False):
        """Decode the body of a successful response."""
        if not self.body or kind in (DELETE, CHECK):
            return None
        if kind == CREATE:
            return self.string()
        if kind in (CREATE2, CREATE_CONTAINER, CREATE_TTL, GET_DATA):
            return self.string(), self.stat()
        if kind in (EXISTS, SET_DATA, SET_ACL):
            return self.stat()
        if kind in (GET_CHILDREN, EPHEMERALS):
            return self.strings()
        if kind == GET_CHILDREN2:
            return self.strings(), self.stat()
        if kind == GET_ACL:
            return self.access(), self.stat()
        if kind in (MULTI, MULTI_READ) and not in_multi:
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
            self.ask(AUTH, number(0) + text("digest") + text(f"{user}:secret"))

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
            file.write(f"dataDir={self.dir}/data\nclientPort={self.port}\nextendedTypesEnabled=true\nadmin.enableServer=false\n{more}")
        with open(os.path.join(self.dir, "log"), "wb") as log:
            self.process = subprocess.Popen([*command, config], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        end = time.monotonic() + STARTS_WITHIN
        while True:
            try:
                self.clients = [Client(self.port, user) for user in USERS]
                return
            except OSError:
                assert time.monotonic() < end, f"no server after {STARTS_WITHIN} s; its log is in {self.dir}"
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
            client.ask(PING, b"")
            received.append(sorted(client.events))
            client.events = []
        return received

    def stop(self):
        self.process.terminate()
        self.process.wait(20)
        shutil.rmtree(self.dir)


def compare(commands, seed, steps):
    """Return the number of responses that differ."""
    servers = [Server(command) for command in commands]
    requests, different = Requests(seed), 0
    try:
        for step in range(steps):
            who, request = step % len(USERS), requests.next()
            responses = [server.ask(who, request) for server in servers]
            if step % ROUND == 0 and requests.all_open:
                responses = [(response, server.events()) for response, server in zip(responses, servers)]
            if responses[0] != responses[1]:
                different += 1
                print(f"seed {seed}, step {step}: {USERS[who]} sends {request[0]} {request[1]}\n  ZooKeeper: {responses[0]}\n  keepright: {responses[1]}")
    finally:
        for server in servers:
            server.stop()
    print(f"seed {seed}: {different} of {steps} responses differ", flush=True)
    return different


def commands(binary):
    """Return the commands that start ZooKeeper and keepright."""
    java = ["java", "-Dzookeeper.extendedTypesEnabled=true", "-cp", os.environ["ZOOKEEPER_CLASSPATH"]]
    zookeeper = [*java, "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
    return zookeeper, [os.path.abspath(binary), "server", "--config"]


def main():
    binary, steps, seeds = sys.argv[1], int(sys.argv[2]), " ".join(sys.argv[3:]).split()
    sys.exit(any([compare(commands(binary), int(seed), steps) for seed in seeds]))


if __name__ == "__main__":
    main()
