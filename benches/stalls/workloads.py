"""The workloads. Each gets new servers, and reports its measurements to them."""

import contextlib
import multiprocessing
import os
import time

from harness.process import eventually
from zookeeper.wire import OPEN, Op, access, several

from .swarm import (
    CLOSE,
    EPHEMERAL,
    LIMIT_S,
    PING,
    connect,
    create,
    create_ttl,
    discard,
    in_multis,
    on_all,
    pipeline,
    read,
    send,
    set_data,
    watch_missing,
    watch_recursively,
)

BURST_MEMORY = "memory for a burst of events, bytes per event"
BURST_TIME = "CPU time for that burst, ms"
SILENT_WATCHES = "a write beside watches that do not fire, in plain writes"
IDLE_SESSION = "memory of an idle session, kB"
USED_SESSION = "the same after it has written, kB"


def burst(run):
    """A session with many ephemerals ends in a directory that many clients watch."""
    holder, *watchers = run.connect(1 + run.scaled(1000))
    paths = [f"/service/host-{index:06}:8080" for index in range(5000)]
    pipeline(holder, [create("/service")] + [create(path, flags=EPHEMERAL) for path in paths])
    on_all(watchers, lambda _: [watch_recursively("/service")])
    with run.phase("deliver a burst of events", is_one_transaction=True) as used:
        send(holder, [CLOSE])
        discard(watchers, sum(32 + len(path) for path in paths))
    run.results[BURST_MEMORY] = used.peak_bytes / len(watchers) / len(paths)
    run.results[BURST_TIME] = 1000 * used.seconds


def silent_watches(run):
    """Many clients watch the children of a znode while the data of one child changes."""
    owner, *watchers = run.connect(1 + run.scaled(10_000))
    pipeline(owner, map(create, ["/watched", "/watched/a", "/control", "/control/a"]))
    on_all(watchers, lambda _: [read(Op.GET_CHILDREN, "/watched", watch=True)])
    pipeline(owner, [watch_recursively("/elsewhere")])
    seconds = {"/control/a": [], "/watched/a": []}
    for path in list(seconds) * 5:
        before = run.cpu_seconds()
        pipeline(owner, [set_data(path)] * 2000)
        seconds[path].append(run.cpu_seconds() - before)
    run.results[SILENT_WATCHES] = min(seconds["/watched/a"]) / min(seconds["/control/a"])


def sessions(run):
    sockets = run.connect(run.scaled(1000))
    before, count = run.memory("VmRSS"), run.scaled(15_000)
    with run.phase("open sessions and ping"):
        sockets += run.connect(count)
        on_all(sockets, lambda _: [PING], 100)
    run.results[IDLE_SESSION] = (run.memory("VmRSS") - before) / count / 1000
    on_all(sockets, lambda _: [set_data("/")], 100)
    run.results[USED_SESSION] = (run.memory("VmRSS") - before) / count / 1000
    with run.phase("synchronous writers"):
        on_all(sockets, lambda _: [set_data("/")], 1000)
    run.reports("sessions", "mntr", "cons", "dump", "/metrics", "/", "/commands/cons")
    with run.phase("close sessions"):
        on_all(sockets, lambda _: [CLOSE])


def watches(run):
    owner, *sockets = run.connect(101)
    with run.phase("set watches"):
        for part in range(10):
            names = [
                f"/services/registry/instance-{part}-{it:04}" for it in range(run.scaled(1000))
            ]
            on_all(sockets, lambda index: [watch_missing([f"{it}-{index:03}" for it in names])])
    run.reports("watches", "mntr", "/metrics", "/", "wchs", "wchp")
    with run.phase("close sessions with watches"):
        on_all(sockets, lambda _: [CLOSE])
        run.wait_for_zero(1, "zk_watch_count")
    with run.phase("set recursive watches, and write beside them"):
        pipeline(owner, (watch_recursively(f"/other/{it}") for it in range(run.scaled(100_000))))
        pipeline(owner, [set_data("/")] * run.scaled(20_000))


def directory(run):
    (owner,) = run.connect(1)
    pipeline(owner, [create("/big"), create("/zookeeper/quota/big")])
    with run.phase("fill a directory"):
        names = (index * 2654435761 % 2**32 for index in range(run.scaled(1_000_000)))
        pipeline(owner, (create(f"/big/{name:010}") for name in names))
    with run.phase("list it"):
        pipeline(owner, [read(Op.GET_CHILDREN, "/big")])
    with run.phase("list it in a multiRead"):
        pipeline(owner, [(Op.MULTI_READ, several([read(Op.GET_CHILDREN, "/big")]))])
    with run.phase("set a quota on it, and create znodes"):
        quota = {"limits": "count=100000000,bytes=-1", "stats": "count=0,bytes=0"}
        pipeline(owner, (create(f"/zookeeper/quota/big/zookeeper_{it}", quota[it]) for it in quota))
        pipeline(owner, (create(f"/big/q{index}") for index in range(run.scaled(20_000))))


def ephemerals(run):
    (owner,) = run.connect(1)
    creates = (create(f"/member-{it:010}", flags=EPHEMERAL) for it in range(run.scaled(200_000)))
    pipeline(owner, in_multis(creates, 100), 4)
    run.reports("ephemerals", "dump")
    with run.phase("close a session with ephemerals", is_one_transaction=True):
        pipeline(owner, [CLOSE])


def writes(run):
    (owner,) = run.connect(1)
    pipeline(owner, [create("/v")])
    with run.phase("set and get large values"):
        for size in (100_000, 1_000_000):
            pipeline(owner, [set_data("/v", os.urandom(size))] * run.scaled(60e6 / size), 4)
            pipeline(owner, [read(Op.GET_DATA, "/v")] * run.scaled(200e6 / size), 4)
    with run.phase("create distinct ACLs"):
        acl = lambda index: access([*OPEN, (31, "digest", f"user{index}:{'h' * 28}")])
        pipeline(owner, (create(f"/acl-{it}", acl=acl(it)) for it in range(run.scaled(200_000))))
    for size in (5, 100, 10_000):
        with run.phase(f"create in multis of {size:,}", is_one_transaction=size > 1000):
            creates = (create(f"/{size}-{index}") for index in range(run.scaled(40_000)))
            pipeline(owner, in_multis(creates, size), max(1, 1000 // size))
    with run.phase("create deep paths"):
        parents = ["/a-long-segment" * depth for depth in range(1, 8)]
        pipeline(owner, map(create, parents))
        parts = (f"{parents[-1]}/202612_{it}_{it}_0" for it in range(run.scaled(66_000)))
        names = ("", "/columns", "/checksums")
        pipeline(owner, (create(part + name, bytes(47)) for part in parts for name in names))


def hold_sessions(port, count, timeout_ms, pipe):
    """Hold the sessions of one server. One process could not open the sockets for all three."""

    def register(index):
        members = [create(f"/members/{port}-{index}-{it}", flags=EPHEMERAL) for it in range(4)]
        return [watch_missing([f"/tasks/{port}-{index}/{it}" for it in range(20)]), *members]

    sockets = connect(port, count, timeout_ms)
    on_all(sockets, register, 500)
    while True:
        pipe.send(None)
        request, window = pipe.recv()
        on_all(sockets, lambda _: [request], window)


def installation(run):
    """Three servers with many sessions, ephemerals, watches and TTL znodes lose their leader."""
    count, timeout_ms = run.scaled(16_000), 15_000 + run.scaled(45_000)
    pipes = {}

    def everyone(request, window=None):
        for sid in run.processes:
            pipes[sid].send((request, window))
        for sid in run.processes:
            pipes[sid].recv()

    leases = [create_ttl(f"/leases/{index}", 86_400_000) for index in range(10 * count)]
    pipeline(run.connect(1)[0], [create("/members"), create("/leases"), *leases])
    with contextlib.ExitStack() as cleanup:
        with run.phase("three servers: connect, register and ping"):
            for sid, port in run.client_ports.items():
                pipes[sid], other = multiprocessing.Pipe()
                arguments = (port, count, timeout_ms, other)
                process = multiprocessing.Process(target=hold_sessions, args=arguments)
                process.start()
                cleanup.callback(process.kill)
                other.close()
            for pipe in pipes.values():
                pipe.recv()
            everyone(PING, 100)
            time.sleep(2)  # The leader learns of the pings at the next tick.
        leader = run.wait_serving()
        with run.phase("three servers: reports"):
            run.word(leader, "mntr")
            run.word(leader, "dump")
        with run.phase("three servers: failover"):
            run.kill(leader)
            eventually(run.leader, "a new leader", LIMIT_S)
        with run.phase("three servers: each surviving session writes"):
            everyone(set_data("/members"))
        run.start(leader)
        leader = run.wait_serving(LIMIT_S)
        with run.phase("three servers: all sessions expire"):
            run.wait_for_zero(leader, "zk_ephemerals_count")


# Each workload with its number of servers.
ALL = dict.fromkeys([burst, silent_watches, sessions, watches, directory, ephemerals, writes], 1)
ALL[installation] = 3
