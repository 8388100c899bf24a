"""Sends the same random requests to Apache ZooKeeper 3.9 and keepright, and compares the responses.

A seed determines the requests. They include every operation, often with invalid paths, flags,
versions or ACLs. Three clients send them in turn, and two of the clients are authenticated. The
comparison ignores zxids, times and session ids. The requests avoid the intended differences in
spec/deviations.toml.

With an even seed, all znodes have an open ACL, and watch events are compared too. Watches on
unreadable znodes differ by design (D98).
"""

import random

import pytest
from kazoo.security import make_digest_acl_credential
from wire import CREATES, OPEN, USERS, Op, access, both_servers, long, number, several, text

GOOD = ["/a", "/a/b", "/a/b/c", "/a/x", "/d", "/d/e", "/f"]

BAD = ["a", "/a/", "/a//b", "/a/.", "//", "/\x01", "/zookeeper/quota", "/zookeeper/config"]

# The interval at which the test collects the clients' watch events.
ROUND = 10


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
        whom = [
            *digests,
            ("world", "anyone"),
            ("auth", ""),
            ("ip", "127.0.0.1"),
            ("ip", "10.0.0.0/8"),
            ("world", "x"),
        ]
        count = self.random.randrange(3)
        return access(
            [
                (self.random.choice([1, 2, 4, 8, 16, 31]), *self.random.choice(whom))
                for _ in range(count)
            ]
        )

    def change(self, in_multi):
        kind = self.random.choice(
            [
                Op.CREATE,
                Op.CREATE2,
                Op.CREATE_CONTAINER,
                Op.CREATE_TTL,
                Op.DELETE,
                Op.SET_DATA,
                Op.CHECK if in_multi else Op.SET_ACL,
            ]
        )
        name = self.path()
        path = text(name)
        if kind in CREATES:
            flags = self.random.choice([0, 0, 0, 1, 2, 3, 4, 5, 6, 7])
            if name.startswith("/zookeeper"):
                flags = (
                    0  # keepright has one more znode there (D41), which affects sequence numbers.
                )
            if kind == Op.CREATE_TTL and not in_multi:
                flags = 5 if name.startswith("/zookeeper") else self.random.choice([5, 6])
            ttl = long(100_000) if kind == Op.CREATE_TTL else b""
            return kind, path + self.data() + self.access() + number(flags) + ttl
        if kind == Op.SET_DATA:
            return kind, path + self.data() + self.version()
        if kind == Op.SET_ACL:
            return kind, path + self.access() + self.version()
        return kind, path + self.version()

    def read(self):
        kinds = [
            Op.EXISTS,
            Op.GET_DATA,
            Op.GET_CHILDREN,
            Op.GET_CHILDREN2,
            Op.GET_ACL,
            Op.EPHEMERALS,
            Op.DESCENDANTS,
            Op.ADD_WATCH,
        ]
        kind = self.random.choice(kinds + [Op.CHECK_WATCHES, Op.REMOVE_WATCHES] * self.all_open)
        path = text(self.path())
        if kind in (Op.EXISTS, Op.GET_DATA, Op.GET_CHILDREN, Op.GET_CHILDREN2):
            return kind, path + bytes([self.random.random() < 0.5])
        if kind == Op.ADD_WATCH:
            return kind, path + number(self.random.randrange(3))
        if kind in (Op.CHECK_WATCHES, Op.REMOVE_WATCHES):
            return kind, path + number(self.random.randrange(1, 7))
        return kind, path

    def next(self):
        lot = self.random.random()
        if lot < 0.45:
            return self.change(in_multi=False)
        if lot < 0.85:
            return self.read()
        if lot < 0.95:
            return Op.MULTI, several(
                self.change(in_multi=True) for _ in range(self.random.randrange(1, 5))
            )
        reads = (
            (self.random.choice([Op.GET_DATA, Op.GET_CHILDREN]), text(self.path()) + b"\0")
            for _ in range(3)
        )
        return Op.MULTI_READ, several(reads)


@pytest.mark.parametrize("offset", [0, 1])
def test_random_requests(keepright, options, offset):
    seed = (1 if options.seed is None else options.seed) + offset
    requests = Requests(seed)
    with both_servers(keepright) as servers:
        for step in range(options.rounds or 2000):
            who, request = step % len(USERS), requests.next()
            responses = [server.ask(who, request) for server in servers]
            if step % ROUND == 0 and requests.all_open:
                responses = [
                    (response, server.events()) for response, server in zip(responses, servers)
                ]
            theirs, ours = responses
            assert ours == theirs, f"seed {seed}, step {step}: {USERS[who]} sends {request}"
