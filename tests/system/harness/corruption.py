"""Corrupts the files of real servers, and observes what the servers show afterwards."""

import random
from pathlib import Path

from harness.clients import connected
from harness.process import eventually

RECORDS = range(4)


def files(servers, sid, kind):
    """Return the logs or the snapshots of a server, oldest first."""
    found = Path(servers.home(sid), "version-2").glob(f"{kind}.*")
    return sorted(
        (it for it in found if it.suffix != ".tmp"), key=lambda it: int(it.suffix[1:], 16)
    )


def flip(path, needle=b""):
    """Flip one bit of a file, at the first occurrence of `needle`."""
    with open(path, "r+b") as file:
        content = file.read()
        offset = file.seek(content.index(needle))
        file.write(bytes([content[offset] ^ 1]))


def value(number):
    return b"value-%03d" % number


def fill(servers, count):
    """Create znodes, and wait until all running servers have logged them. Return their zxids."""
    with connected(servers.host(servers.wait_serving())) as client:
        stats = [client.create(f"/n{it}", value(it), include_data=True)[1] for it in range(count)]

    def has_last(sid):
        return any(value(count - 1) in log.read_bytes() for log in files(servers, sid, "log")[-2:])

    eventually(lambda: all(map(has_last, servers.processes)), "all servers log the znodes")
    return [stat.czxid for stat in stats]


def shown(servers, sid):
    """Return the number of znodes from `fill` that a server has. Their values must be correct."""
    with connected(servers.host(sid)) as client:
        numbers = [int(it[1:]) for it in client.get_children("/") if it.startswith("n")]
        assert all(client.get(f"/n{it}")[0] == value(it) for it in numbers)
    return len(numbers)


def combinations(options, default):
    """Return random sets of corrupt copies. A copy is a server id and the number of a record."""
    copies = [(sid, record) for sid in (1, 2, 3) for record in RECORDS]
    numbers = list(range(1 << len(copies)))
    random.Random(options.seed or 1).shuffle(numbers)
    return [
        {copy for bit, copy in enumerate(copies) if number >> bit & 1}
        for number in numbers[: options.rounds or default]
    ]


def restart_with_corruption(servers, combination):
    """Write four records, corrupt these copies, and restart. Return the lost zxids."""
    servers.start_all()
    zxids = fill(servers, len(RECORDS))
    servers.kill(*servers.ids)
    for sid, record in combination:
        flip(files(servers, sid, "log")[-1], value(record))
    servers.start_all()
    return [zxids[it] for it in RECORDS if all((sid, it) in combination for sid in servers.ids)]
