"""Measures how many znodes fit in 1 GiB, beside ZooKeeper 3.9.5.

ZooKeeper's figure is the number of znodes in 700 MiB of live heap, which leaves its collector some
space in 1 GiB. keepright's is the number at the first refusal, with three servers in cgroups of
1 GiB. The full ensemble must then survive random writes, snapshots, a restart, and the
synchronization of an empty and of an outdated follower. The benchmark needs root and `jcmd`.
"""

import contextlib
import itertools
import os
import random
import shutil
import threading
import uuid
from pathlib import Path

from benches.common import UsageError, add_program, find_program, print_header, print_rows
from harness.ensemble import PRODUCTION_SETTINGS, ZooKeeper
from harness.memory import MIB, Confined, create, in_multis, pipeline, set_data
from harness.process import eventually, output

LIVE_HEAP = 700 * MIB
MULTI = 100
WRITES = 500_000
LIMIT_S = 300
SETTINGS = [it for it in PRODUCTION_SETTINGS if not it.startswith("snapCount")]


def clickhouse(rng):
    """Yield the blocks of replicated tables, and their parts on two replicas."""
    while True:
        table = f"/clickhouse/tables/{uuid.UUID(int=rng.getrandbits(128))}/01"
        for block in range(1000):
            part = f"202612_{block}_{block}_0"
            yield f"{table}/blocks/202612_{rng.getrandbits(64)}_{rng.getrandbits(64)}", len(part)
            yield f"{table}/replicas/clickhouse-0-0/parts/{part}", 62
            yield f"{table}/replicas/clickhouse-0-1/parts/{part}", 62


def kafka(_):
    """Yield the states of topics with 24 partitions."""
    for topic, partition in ((it // 24, it % 24) for it in itertools.count()):
        yield f"/brokers/topics/orders.events.{topic}/partitions/{partition}/state", 79


def pulsar(_):
    """Yield BookKeeper's ledgers, and a cursor for every second one."""
    for ledger in itertools.count():
        yield f"/ledgers/00/{ledger // 10_000:04}/L{ledger % 10_000:04}", 350
        if ledger % 2:
            topic = f"/managed-ledgers/tenant/space/persistent/topic-{ledger // 4}"
            yield f"{topic}/cursor-{ledger % 4}", 40


TREES = {it.__name__: it for it in (clickhouse, kafka, pulsar)}


def znodes(shape):
    """Yield the path and the length of the data of each znode in an endless tree, parents first."""
    parents = {""}
    for path, length in shape(random.Random(1)):
        missing, parent = [], path.rpartition("/")[0]
        while parent not in parents:
            parents.add(parent)
            missing.append((parent, 0))
            parent = parent.rpartition("/")[0]
        yield from reversed(missing)
        yield path, length


def fill(host, tree):
    """Create znodes until one is refused, and return their number."""
    creates = (create(path, bytes(length)) for path, length in tree)
    return MULTI * pipeline(host, in_multis(creates, MULTI), window=10)


def add_arguments(add):
    add_program(add)
    add("--trees", nargs="+", choices=TREES, default=list(TREES), help="default: all")
    add("--without-zookeeper", action="store_true", help="measure only keepright")


def main(options):
    if os.geteuid() or not shutil.which("jcmd"):
        raise UsageError("this needs jcmd and a memory cgroup; install a JDK, and run it as root")
    program = find_program(options.program)
    for name in options.trees:
        with contextlib.redirect_stdout(None):
            values = {"keepright": of_keepright(program, TREES[name])}
            if not options.without_zookeeper:
                values["ZooKeeper"] = of_zookeeper(TREES[name])
        print_header(list(values), name)
        print_rows(list(values), [values])


def of_zookeeper(shape):
    """Fill a server in two steps. The first one shows how many znodes the second one needs."""
    servers = ZooKeeper("java", count=1, lines=PRODUCTION_SETTINGS)

    def live_heap():
        return int(output("jcmd", str(servers.pids[0]), "GC.class_histogram").split()[-1])

    with servers.running():
        tree, empty, count, target = znodes(shape), live_heap(), 0, 300_000
        for _ in range(2):
            count += fill(servers.host(1), itertools.islice(tree, target - count))
            target = count * (LIVE_HEAP - empty) // (live_heap() - empty)
    shutil.rmtree(servers.dir)
    return {"Znodes": target}


def of_keepright(program, shape):
    with Confined(program, 1024, SETTINGS).running() as servers:
        count = fill(servers.host(1), znodes(shape))
        peaks = {"after filling": servers.take_peak()}
        existing = list(itertools.islice(znodes(shape), count))
        for name, phase in PHASES.items():
            phase(servers, overwrites(existing))
            eventually(lambda: len(servers.digests()) == 1, "the trees are equal", LIMIT_S)
            peaks[name] = servers.take_peak()
    return {"Znodes": count} | {f"Peak {name} (MiB)": it for name, it in peaks.items()}


def overwrites(existing):
    rng = random.Random(2)
    while True:
        path, length = rng.choice(existing)
        yield set_data(path, rng.randbytes(length))


def write(servers, requests):
    """Write at full speed, until each server has also written a snapshot."""

    def snapshots():
        return [servers.log(sid).count("wrote snapshot") for sid in servers.processes]

    before, host = snapshots(), servers.host(servers.wait_serving(LIMIT_S))
    while any(now == then for now, then in zip(snapshots(), before)):
        assert pipeline(host, itertools.islice(requests, WRITES), window=1000) == WRITES


def restart(servers, _):
    servers.kill(*servers.ids)
    servers.start_all()
    servers.wait_serving(LIMIT_S)


def synchronize(servers, requests, is_empty):
    """Let a follower receive a snapshot while writes continue at full speed."""
    leader = servers.wait_serving(LIMIT_S)
    follower, host = leader % 3 + 1, servers.host(leader)
    servers.kill(follower)
    if is_empty:
        shutil.rmtree(Path(servers.home(follower), "version-2"))
    else:
        pipeline(host, itertools.islice(requests, WRITES), window=1000)

    def installed():
        servers.check_alive()
        return servers.log(follower).count("replaced by a snapshot")

    before, has_joined = installed(), threading.Event()
    until_it_joins = itertools.takewhile(lambda _: not has_joined.is_set(), requests)
    writer = threading.Thread(target=pipeline, args=(host, until_it_joins, 1000))
    servers.start(follower)
    writer.start()
    try:
        eventually(lambda: installed() > before, "the follower stores a snapshot", LIMIT_S)
        servers.wait_serving(LIMIT_S)
    finally:
        has_joined.set()
        writer.join()


PHASES = {
    "during writes and snapshots": write,
    "of a restart": restart,
    "while an empty follower joins": lambda *it: synchronize(*it, is_empty=True),
    "while an outdated follower joins": lambda *it: synchronize(*it, is_empty=False),
}
