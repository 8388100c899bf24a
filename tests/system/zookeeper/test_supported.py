"""Counts the operations, commands and metrics that Apache ZooKeeper 3.9.5 and keepright support.

An operation counts as supported if the server recognizes it, whatever its result. Each server runs
standalone with all four-letter commands enabled.
"""

import re
import socket
import struct

from wire import OPEN, Client, access, both_servers, long, number, several, text

UNIMPLEMENTED, MALFORMED = -6, -5
HERE = text("/a")
CREATE = text("/new") + text(b"") + access(OPEN)
ANY = number(-1)
NO_WATCHES = long(0) + number(0) * 3
OPERATIONS = {
    1: CREATE + number(0),
    2: text("/none") + ANY,
    3: HERE + b"\0",
    4: HERE + b"\0",
    5: HERE + text(b"") + ANY,
    6: HERE,
    7: HERE + access(OPEN) + ANY,
    8: HERE + b"\0",
    9: HERE,
    11: b"",
    12: HERE + b"\0",
    14: several([(13, HERE + ANY)]),
    15: text("/two") + CREATE[8:] + number(0),
    16: text("server.9=localhost:2888:3888;2181") + text("") + text("") + long(-1),
    17: HERE + number(3),
    18: HERE + number(3),
    19: text("/box") + CREATE[8:] + number(4),
    21: text("/ttl") + CREATE[8:] + number(5) + long(100_000),
    22: several([(4, HERE + b"\0")]),
    100: number(0) + text("digest") + text("ann:secret"),
    101: NO_WATCHES,
    103: text("/"),
    104: HERE,
    105: NO_WATCHES + number(0) * 2,
    106: HERE + number(0),
    107: b"",
}
KEEPER = {
    500: HERE + b"\0\0",
    501: text("/none") + ANY,
    502: CREATE + number(0),
    503: text("/none") + number(9),
    504: HERE + ANY + struct.pack(">qqqqiiiqiiq", *[-1] * 11),
    505: text("/none") + ANY,
    506: HERE + b"\0\0\1\1",
    507: HERE + number(9),
}
COMMANDS = "conf cons crst dirs dump envi gtmk hash isro mntr ruok srst srvr stat stmk wchc wchp wchs".split()

REFUSED = re.compile("is not (supported|executed)")
# One metric has up to nine lines.
METRIC_SUFFIX = re.compile("^zk_((avg|min|max|cnt|sum|p[0-9]+)_)?")


def is_served(port, operation):
    """ZooKeeper closes the connection after an unknown operation."""
    client = Client(port, None)
    try:
        return client.ask(*operation)[0] not in (UNIMPLEMENTED, MALFORMED)
    except (ConnectionError, struct.error):
        return False
    finally:
        client.connection.close()


def word(port, name):
    with socket.create_connection(("127.0.0.1", port), 10) as connection:
        # Only stmk has an argument.
        connection.sendall(name.encode() + (long(2) if name == "stmk" else b""))
        response = b""
        try:
            while part := connection.recv(65536):
                response += part
        except ConnectionError:
            pass
        return response.decode()


def look(server):
    """Return a server's operations, Keeper operations, commands and metric names, except the
    metrics that depend on znode names."""
    Client(server.port, None).ask(1, HERE + text(b"") + access(OPEN) + number(0))
    operations, keeper = (
        [kind for kind, body in all.items() if is_served(server.port, (kind, body))]
        for all in (OPERATIONS, KEEPER)
    )
    responses = {name: word(server.port, name) for name in COMMANDS}
    words = [name for name, response in responses.items() if not REFUSED.search(response)]
    metrics = {
        METRIC_SUFFIX.sub("", line.split("\t")[0])
        for line in responses["mntr"].splitlines()
        if "\t" in line
    }
    metrics = {name for name in metrics if not name.endswith("_per_namespace")}
    return operations, keeper, words, metrics


def test_all_operations_are_supported(keepright):
    with both_servers(keepright, "keeper.operations=true\n4lw.commands.whitelist=*\n") as servers:
        reference, subject = map(look, servers)
    asked = [OPERATIONS, KEEPER, COMMANDS, reference[3]]
    names = [
        "operations of ZooKeeper",
        "operations of ClickHouse Keeper",
        "four-letter words",
        "metrics of ZooKeeper's mntr",
    ]
    for name, all, theirs, ours in zip(names, asked, reference, subject):
        missing = [str(one) for one in sorted(set(theirs) - set(ours))]
        print(
            f"{name}: {len(all)} in total, ZooKeeper has {len(theirs)}, keepright {len(set(all) & set(ours))}"
        )
        if missing:
            print("  not here:", " ".join(missing))

    assert subject[:2] == (list(OPERATIONS), list(KEEPER))
