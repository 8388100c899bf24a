"""Checks that Apache ZooKeeper 3.9 and keepright still differ as spec/deviations.toml describes.

Each case has a deviation id and the expected response of both servers. A case fails if the
difference has disappeared or its id is not listed. test_responses.py searches for other ones.
"""

import socket
import time
import tomllib

import pytest
from wire import OPEN, Op, access, both_servers, number, several, text

from harness import ROOT

DELETE_CONTAINER, FILTERED_LIST, UNKNOWN = 20, 500, 999
# The configuration of both servers. Java needs the second setting as a system property.
LINES = "enforceQuota=true\njute.maxbuffer=600000\nkeeper.operations=true\n"
DATA_CHANGED = 3
ANONYMOUS, ANN, BOB = range(3)


def create(path, data=b""):
    return Op.CREATE, text(path) + text(data) + access(OPEN) + number(0)


def word(server, name):
    with socket.create_connection(("127.0.0.1", server.port), 10) as connection:
        connection.sendall(name.encode())
        return connection.makefile().read()


def a_command_that_is_not_whitelisted(server):
    return word(server, "ruok")


def two_creates_where_one_is_left(server):
    quota = "/zookeeper/quota/q"
    server.ask(ANONYMOUS, create("/q"))
    server.ask(ANONYMOUS, create(quota))
    server.ask(
        ANONYMOUS,
        create(f"{quota}/zookeeper_limits", b"count=2,bytes=-1=;byteHardLimit=-1;countHardLimit=2"),
    )
    server.ask(ANONYMOUS, create(f"{quota}/zookeeper_stats", b"count=1,bytes=0"))
    _, results = server.ask(ANONYMOUS, (Op.MULTI, several([create("/q/a"), create("/q/b")])))
    return [kind for kind, _ in results]


def a_create_below_limits_that_cannot_be_read(server):
    quota = "/zookeeper/quota/odd"
    server.ask(ANONYMOUS, create("/odd"))
    server.ask(ANONYMOUS, create(quota))
    server.ask(ANONYMOUS, create(f"{quota}/zookeeper_limits", b"many"))
    server.ask(ANONYMOUS, create(f"{quota}/zookeeper_stats", b"count=1,bytes=0"))
    return server.ask(ANONYMOUS, create("/odd/a"))[0]


def ping_until_closed(server):
    """Return "closed", or the error code of the last of many pings.

    ZooKeeper may still respond to a ping between an error and the close that follows it.
    """
    for _ in range(50):
        if (response := server.ask(ANONYMOUS, (Op.PING, b""))) == "closed":
            return response
        time.sleep(0.1)
    return response[0]


def after_an_unknown_request(server):
    server.ask(ANONYMOUS, (UNKNOWN, b""))
    return ping_until_closed(server)


def a_request_above_the_limit_in_the_file(server):
    response = server.ask(ANONYMOUS, create("/above", b"x" * 700_000))
    return response if response == "closed" else response[0]


def an_operation_of_clickhouse_keeper(server):
    error, _ = server.ask(ANONYMOUS, (FILTERED_LIST, text("/") + b"\0\0"))
    ping_until_closed(server)  # The next case needs an open connection.
    return error


def the_epoch_of_a_server_alone(server):
    zxid = next(line for line in word(server, "srvr").splitlines() if line.startswith("Zxid: "))
    return int(zxid.split()[1], 16) >> 32


def a_watch_after_a_change_that_its_client_may_not_know_of(server):
    server.ask(ANONYMOUS, create("/w"))
    server.ask(ANN, (Op.GET_DATA, text("/w") + b"\1"))
    change = (Op.SET_DATA, text("/w") + text(b"") + number(-1))
    server.ask(BOB, (Op.SET_ACL, text("/w") + access([(31, "auth", "")]) + number(-1)))
    server.ask(BOB, change)
    server.ask(BOB, (Op.SET_ACL, text("/w") + access(OPEN) + number(-1)))
    server.ask(BOB, change)
    return [kind for kind, _ in server.events()[ANN]]


# Each case has a deviation id, a function, and the results from ZooKeeper and from keepright.
CASES = [
    (
        "D24",
        a_command_that_is_not_whitelisted,
        "ruok is not executed because it is not in the whitelist.\n",
        "imok",
    ),
    ("D36", two_creates_where_one_is_left, [Op.CREATE, Op.CREATE], [-1, -1]),
    ("D63", a_create_below_limits_that_cannot_be_read, -5, 0),
    ("D37", after_an_unknown_request, "closed", 0),
    ("D46", a_request_above_the_limit_in_the_file, 0, "closed"),
    ("D61", an_operation_of_clickhouse_keeper, -6, 0),
    ("D38", the_epoch_of_a_server_alone, 0, 1),
    ("D98", a_watch_after_a_change_that_its_client_may_not_know_of, [], [DATA_CHANGED]),
]


@pytest.fixture(scope="module")
def servers(keepright):
    with both_servers(keepright, LINES) as servers:
        yield servers


@pytest.mark.parametrize("deviation, case, theirs, ours", CASES, ids=[case[0] for case in CASES])
def test_deviation(servers, deviation, case, theirs, ours):
    listed = tomllib.loads((ROOT / "spec/deviations.toml").read_text())["deviation"]
    assert deviation in [entry["id"] for entry in listed]
    assert [case(server) for server in servers] == [theirs, ours]
