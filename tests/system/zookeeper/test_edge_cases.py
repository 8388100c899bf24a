"""Compares Apache ZooKeeper 3.9 and keepright on edge cases that random requests rarely reach:
handshakes, watch lists, ACLs, quotas, multis and four-letter commands.

Each scenario is a function that yields a client's observations, which must be the same on both
servers. The scenarios avoid the intended differences in spec/deviations.toml.
"""

import contextlib
import itertools
import socket
import struct
import time

import pytest
from wire import OPEN, Client, Op, Response, access, both_servers, long, number, several, text

LINES = "enforceQuota=true\n4lw.commands.whitelist=*\n"
ANY = number(-1)
PING_XID = -2
QUIET = 0.5


class Session(Client):
    """A session that sends and receives raw protocol messages."""

    def __init__(self, server, **handshake):
        self.connection, self.events = socket.create_connection(("127.0.0.1", server.port), 5), []
        self.response = self.greet(**handshake)

    def greet(self, timeout=40_000, session=0, password=bytes(16), zxid=0, read_only=b"\0"):
        """Perform the handshake. Returns the timeout, whether a session exists, the password length
        and the remaining bytes."""
        self.send(
            number(0) + long(zxid) + number(timeout) + long(session) + text(password) + read_only
        )
        frame = self.frame()
        _, timeout, self.id, length = struct.unpack_from(">iiqi", frame)
        self.password = frame[20 : 20 + length]
        return timeout, self.id != 0, length, frame[20 + length :]

    def ask(self, kind, body=b"", xid=1):
        """Send a request. Returns any unexpected xid, the error code and the body. Watch events are
        queued."""
        try:
            self.send(number(xid) + number(kind) + body)
            while True:
                frame = self.frame()
                reply_xid, _, error = struct.unpack_from(">iqi", frame)
                if reply_xid != -1 or len(frame) == 16:
                    break
                self.events.append(
                    (struct.unpack_from(">i", frame, 16)[0], Response(frame[24:]).string())
                )
        except ConnectionError:
            return "closed"
        output = Response(frame[16:]).of(kind) if len(frame) > 16 else None
        return reply_xid if reply_xid != xid else None, error, output

    def error(self, kind, body=b""):
        response = self.ask(kind, body)
        return response if response == "closed" else response[1]

    def create(self, path, data=b"", flags=0, kind=Op.CREATE, acl=OPEN, ttl=None):
        return self.error(*create(path, data, flags, kind, acl, ttl))

    def received(self):
        """Return the events since the last call, in order."""
        self.ask(Op.PING, b"", PING_XID)
        events, self.events = self.events, []
        return events

    def rest(self):
        """Return all remaining events and responses, and whether the connection closes."""
        self.connection.settimeout(QUIET)
        found = []
        try:
            while True:
                frame = self.frame()
                xid, _, error = struct.unpack_from(">iqi", frame)
                found.append(
                    (struct.unpack_from(">i", frame, 16)[0], Response(frame[24:]).string())
                    if xid == -1
                    else (xid, error)
                )
        except ConnectionError:
            return [*found, "end"]
        except TimeoutError:
            return [*found, "open"]


def create(path, data=b"", flags=0, kind=Op.CREATE, acl=OPEN, ttl=None):
    acl = access(acl) if isinstance(acl, list) else acl
    return kind, text(path) + text(data) + acl + number(flags) + (b"" if ttl is None else long(ttl))


def paths(*names):
    return number(len(names)) + b"".join(text(name) for name in names)


def handshakes(server):
    timeouts = [-1, 0, 5999, 6001, 59_999, 60_001, 2**31 - 1]
    yield [Session(server, timeout=timeout).response[0] for timeout in timeouts]
    for handshake in [
        {"password": None},
        {"password": b"short"},
        {"zxid": -1},
        {"zxid": 1 << 62},
        {"read_only": b""},
        {"read_only": b"\1"},
        {"session": 12345},
        {"session": -1, "read_only": b""},
    ]:
        try:
            session = Session(server, **handshake)
            # keepright always returns a 16-byte password.
            yield handshake, session.response[:2], session.response[3], session.error(Op.PING)
        except ConnectionError:
            yield handshake, "closed"


def a_session_that_is_resumed(server):
    first = Session(server)
    first.create("/resumed")
    first.create("/resumed/ephemeral", flags=1)
    first.ask(Op.AUTH, number(0) + text("digest") + text("ann:secret"))
    first.ask(Op.GET_DATA, text("/resumed") + b"\1")
    second = Session(server, session=first.id, password=first.password, timeout=8000)
    yield second.response[:2], first.rest()
    yield (
        second.ask(Op.EPHEMERALS, text("/")),
        second.error(Op.CHECK_WATCHES, text("/resumed") + number(3)),
    )
    yield second.create("/resumed/x", acl=[(31, "auth", "")])
    yield second.error(Op.CLOSE), second.rest()
    for known in [first, Session(server)]:
        yield Session(server, session=known.id, password=first.password).response[:2]


def a_closing_session_receives_events_for_its_ephemerals_first(server):
    session = Session(server)
    session.create("/closes")
    session.create("/closes/x", flags=1)
    session.ask(Op.GET_DATA, text("/closes/x") + b"\1")
    session.ask(Op.ADD_WATCH, text("/closes") + number(1))
    session.send(number(2) + number(Op.CLOSE))
    yield session.rest()


def numbers_of_requests(server):
    session = Session(server)
    for xid in [0, -2, -4, -8, 2**31 - 1, -(2**31)]:
        yield (
            xid,
            session.ask(Op.EXISTS, text("/") + b"\0", xid)[0],
            session.ask(Op.PING, b"", xid)[0],
        )


def ids_in_access_lists(server):
    session = Session(server)
    session.create("/acl")
    addresses = "1.2.3.4 1.2.3.4/0 1.2.3.4/33 1.2.3.4/-1 1.2.3.4/+8 1.2.3.4/ 1.2.3 1.2.3.4. 1.2.3.4.5 256.1.1.1 +1.2.3.4 localhost :: ::/0 ::1/129 "
    addresses += "1::2::3 1:2:3:4:5:6:7:: ::2:3:4:5:6:7:8 1:2:3:4:5:6:7:8:9 ::ffff:1.2.3.4 fe80::1%lo [::1] ::12345 /8"
    ids = [("ip", address) for address in [*addresses.split(), "", " 1.2.3.4"]]
    ids += [
        ("digest", name) for name in ["a", "a:", "a:b", ":b", ":", "a:b:c", "a::", "a:b:", "", None]
    ]
    ids += [("world", name) for name in ["anyone", "Anyone", "", None]]
    ids += [(scheme, "x") for scheme in ["auth", "super", "x509", "sasl", "host", "", None]]
    for location, (scheme, name) in enumerate(ids):
        yield scheme, name, session.create(f"/acl/{location}", acl=[(31, scheme, name)])
    for permissions in [0, 32, 65, -1]:
        path = f"/acl/permissions{permissions}"
        yield (
            session.create(path, acl=[(permissions, "world", "anyone")]),
            session.ask(Op.GET_ACL, text(path)),
            session.error(Op.GET_DATA, text(path) + b"\0"),
        )
    for entries in [number(-1), number(0), number(2) + access(OPEN)[4:], number(1 << 30)]:
        yield session.create("/acl/none", acl=entries)


def characters_in_paths(server):
    session = Session(server)
    session.create("/c")
    letters = [
        chr(code).encode()
        for code in [
            0,
            1,
            9,
            0x1F,
            0x7F,
            0x9F,
            0xA0,
            0x200B,
            0xD7FB,
            0xF8FF,
            0xF900,
            0xFEFF,
            0xFFEF,
            0xFFF0,
            0xFFFD,
            0x1F600,
        ]
    ]
    for letter in [
        *letters,
        b"\xff",
        b"\xc0\x80",
        b"\xed\xa0\x80",
        b" ",
        b"..a",
        b".",
        b"...",
        b"\\",
    ]:
        path = text(b"/c/" + letter)
        yield (
            letter,
            session.create(b"/c/" + letter),
            session.error(Op.EXISTS, path + b"\0"),
            session.error(Op.SET_DATA, path + text(b"") + ANY),
        )
        yield session.error(Op.GET_CHILDREN2, path + b"\0"), session.error(Op.DELETE, path + ANY)
    yield session.ask(Op.GET_CHILDREN, text("/c") + b"\0")


def odd_paths_in_all_requests(server):
    requests = [
        (Op.EXISTS, b"\0"),
        (Op.GET_DATA, b"\0"),
        (Op.GET_CHILDREN, b"\0"),
        (Op.GET_CHILDREN2, b"\0"),
        (Op.GET_ACL, b""),
        (Op.DESCENDANTS, b""),
        (Op.SYNC, b""),
        (Op.SET_ACL, access(OPEN) + number(9)),
        (Op.DELETE, ANY),
        (Op.DELETE, number(5)),
        (Op.ADD_WATCH, number(0)),
        (Op.CHECK_WATCHES, number(4)),
    ]
    session = Session(server)
    for path in [
        None,
        "",
        "a",
        "//",
        "/.",
        "/zookeeper",
        "/zookeeper/",
        "/zookeeper/config",
        "/zookeeper/quota",
        "/zookeeper/none",
    ]:
        yield path, [session.error(kind, text(path) + body) for kind, body in requests]
        yield [
            session.create(path, flags=flags, kind=kind)
            for kind in [Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER]
            for flags in [0, 1]
        ]
    yield (
        session.ask(Op.SET_DATA, text("/zookeeper") + text(b"") + ANY),
        session.ask(Op.MULTI, several([(Op.SET_DATA, text("/zookeeper") + text(b"") + ANY)])),
    )


def lists_of_watches(server):
    writer = Session(server)
    for path in ["/w", "/w/a", "/w/b"]:
        writer.create(path)
    lists = (
        paths("/w/a", "/w/none", "/w/a")
        + paths("/w/b", "/w/later", "/w/later")
        + paths("/w", "/w/none", "/w/b")
    )
    for seen in [0, -1, 2**63 - 1, -(2**63)]:
        for kind, more in [
            (Op.SET_WATCHES, b""),
            (Op.SET_WATCHES2, paths("/w", "/w") + paths("/w/a", "relative")),
        ]:
            session = Session(server)
            yield session.error(kind, long(seen) + lists + more), session.received()
            yield [
                session.error(Op.CHECK_WATCHES, text(path) + number(of))
                for path in ["/w", "/w/a", "/w/b", "/w/later"]
                for of in range(1, 6)
            ]
            writer.ask(Op.SET_DATA, text("/w/a") + text(b"") + ANY)
            writer.create("/w/c")
            writer.ask(Op.DELETE, text("/w/c") + ANY)
            yield session.received()
    for kind, body in [
        (Op.SET_WATCHES, ANY * 3),
        (Op.SET_WATCHES, number(0) * 2 + paths(None)),
        (Op.SET_WATCHES2, number(0) * 4 + ANY),
        (Op.SET_WATCHES2, ANY),
    ]:
        yield Session(server).error(kind, long(0) + body)


def watches_that_are_taken_away(server):
    session = Session(server)
    session.create("/t")
    kinds = [
        (Op.GET_DATA, b"\1"),
        (Op.GET_CHILDREN, b"\1"),
        (Op.ADD_WATCH, number(0)),
        (Op.ADD_WATCH, number(1)),
    ]
    for chosen, taken in itertools.product(itertools.product([False, True], repeat=4), range(7)):
        session = Session(server)
        for kind, body in itertools.compress(kinds, chosen):
            session.ask(kind, text("/t") + body)
        yield chosen, taken, session.error(Op.REMOVE_WATCHES, text("/t") + number(taken))
        session.ask(Op.SET_DATA, text("/t") + text(b"") + ANY)
        session.create("/t/x")
        session.ask(Op.DELETE, text("/t/x") + ANY)
        yield session.received()


def flags_of_creates(server):
    session = Session(server)
    session.create("/f")
    for kind, flags in itertools.product(
        [Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL],
        [-1, 0, 1, 2, 3, 4, 5, 6, 7, 99],
    ):
        for ttl in (
            [None]
            if kind != Op.CREATE_TTL
            else [None, 0, -1, 1 << 39, 1 << 40] * (flags not in range(5))
        ):
            yield (
                kind,
                flags,
                ttl,
                session.create(f"/f/{kind}-{flags}-{ttl}", flags=flags, kind=kind, ttl=ttl),
            )


def odd_multis(server):
    session = Session(server)
    session.create("/m")
    end = ANY + b"\1" + ANY
    check, read = (Op.CHECK, text("/m") + ANY), (Op.GET_DATA, text("/m") + b"\1")
    bodies = [
        b"",
        end,
        end + b"more",
        several([check])[:-9],
        several([(Op.MULTI, end)]),
        several([read]),
        several([(Op.RECONFIG, ANY * 3 + long(-1))]),
        several([check] * 500),
        several([check, (Op.CHECK, text(None) + ANY)]),
        several([check, (Op.CHECK, text("") + ANY)]),
        several([(Op.CHECK, text("/m") + number(7)), (Op.CHECK, text("x") + ANY)]),
        several([create("/m/s", flags=2)] * 3),
        several([create("/m/e", flags=1), create("/m/e/x")]),
        several([(Op.DELETE, text("/m") + ANY), create("/m")]),
    ]
    for body in bodies:
        yield session.ask(Op.MULTI, body), session.error(Op.PING)
    for body in [
        b"",
        end,
        several([read, read]),
        several([check]),
        several([(Op.GET_DATA, text("") + b"\0"), (Op.GET_CHILDREN, text("a") + b"\0")]),
    ]:
        yield session.error(Op.MULTI_READ, body)
    session.ask(Op.SET_DATA, text("/m") + text(b"") + ANY)
    yield session.received()


def bodies_that_end_too_soon_or_too_late(server):
    bodies = {
        Op.DELETE: text("/none") + ANY,
        Op.EXISTS: text("/") + b"\0",
        Op.GET_ACL: text("/"),
        Op.SET_ACL: text("/none") + access(OPEN) + ANY,
        Op.SYNC: text("/"),
        Op.GET_CHILDREN2: text("/") + b"\0",
        Op.EPHEMERALS: text("/"),
        Op.ADD_WATCH: text("/none") + number(0),
        Op.SET_WATCHES: long(0) + number(0) * 3,
    }
    session = Session(server)
    for kind, body in bodies.items():
        yield (
            kind,
            [session.error(kind, cut) for cut in [b"", body[:1], body[:-1], body, body + b"more"]],
        )
    # The last two messages have the maximum size and one byte more.
    head = number(1) + number(Op.SET_DATA) + text("/none")
    for message in [
        number(0),
        number(1) + b"x",
        ANY,
        *(
            number(size) + head + text(bytes(size - len(head) - 8)) + ANY
            for size in [1_048_575, 1_048_576]
        ),
    ]:
        session = Session(server)
        try:
            session.connection.sendall(message)
            yield session.rest()
        except ConnectionError:
            yield ["end"]


def prefixes_of_ephemerals(server):
    session = Session(server)
    for path, flags in [("/e", 0), ("/e/a", 0), ("/e/a/x", 1), ("/e/ab", 1)]:
        session.create(path, flags=flags)
    for prefix in [None, "", " / ", "\t", "/e/a", "/e/a/", " /e", "e", "//"]:
        yield prefix, session.ask(Op.EPHEMERALS, text(prefix))


def quotas(server):
    session = Session(server)
    everywhere = "/zookeeper/quota"
    limits = [
        b"count=2,bytes=-1",
        b"countHardLimit=2",
        b"count=-1,bytes=5=;byteHardLimit=5;countHardLimit=-1",
        b"",
        b"count=-1,bytes=-1=;countHardLimit=0",
    ]
    for location, limit in enumerate(limits):
        path = f"/q{location}"
        stats, limits_at = (
            f"{everywhere}{path}/zookeeper_stats",
            f"{everywhere}{path}/zookeeper_limits",
        )
        session.create(path, b"12")
        session.create(everywhere + path)
        yield limit, session.create(limits_at, limit), session.create(stats, b"count=0,bytes=0")
        yield [
            session.create(f"{path}/{name}", data)
            for name, data in [("a", b"345"), ("b", b"6"), ("a/c", b"")]
        ]
        yield [
            session.error(Op.SET_DATA, text(path) + text(data) + ANY)
            for data in [b"1234567", b"1", b"2"]
        ]
        yield (
            session.ask(Op.GET_DATA, text(stats) + b"\0"),
            session.error(Op.DELETE, text(limits_at) + ANY),
            session.create(f"{path}/d"),
        )
        yield (
            session.create(limits_at, b"countHardLimit=1"),
            session.create(f"{path}/e"),
            session.ask(Op.GET_DATA, text(stats) + b"\0"),
        )


def words_sent_oddly(server):
    for parts, ends in itertools.product(
        [[b"ruok\n"], [b"r", b"uok"], [b"ruokruok"], [b"isro\r\n"], [b"ruo"], [b"\0\0\0\4ruok"]],
        [False, True],
    ):
        with socket.create_connection(("127.0.0.1", server.port), 5) as connection:
            for part in parts:
                connection.sendall(part)
                time.sleep(0.05)
            connection.settimeout(QUIET)
            if ends:
                # The server may have responded and reset the connection already.
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_WR)
            try:
                yield parts[0][:5], ends, connection.recv(100)
            except TimeoutError:
                yield parts[0][:5], ends, "nothing"
            except OSError:
                yield parts[0][:5], ends, b""


SCENARIOS = [
    handshakes,
    a_session_that_is_resumed,
    a_closing_session_receives_events_for_its_ephemerals_first,
    numbers_of_requests,
    ids_in_access_lists,
    characters_in_paths,
    odd_paths_in_all_requests,
    lists_of_watches,
    watches_that_are_taken_away,
    flags_of_creates,
    odd_multis,
    bodies_that_end_too_soon_or_too_late,
    prefixes_of_ephemerals,
    quotas,
    words_sent_oddly,
]


@pytest.fixture(scope="module")
def servers(keepright):
    with both_servers(keepright, LINES) as servers:
        yield servers


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_same_observations(servers, scenario):
    for theirs, ours in itertools.zip_longest(*(scenario(server) for server in servers)):
        assert ours == theirs
