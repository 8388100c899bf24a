"""Tests that a client cannot fill the memory or the disks (spec/service/admission.md)."""

import fcntl
import itertools
import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from kazoo.exceptions import NoNodeError, SystemZookeeperError

from harness.clients import connected
from harness.ensemble import Ensemble
from harness.memory import MIB, Confined, create, delete, in_multis, pipeline, set_data
from harness.process import attempt, eventually, run, sh
from harness.runaway import SMALL_MEMORY, filled

pytestmark = pytest.mark.quick

VALUE = bytes(50_000)


def mount(directory, mebibytes):
    """Give the snapshots or logs in a directory their own volume."""
    os.makedirs(f"{directory}/version-2")
    sh(f"mount -t tmpfs -o size={mebibytes}m volume {directory}/version-2")


def is_admitted(write, path):
    try:
        write(path, VALUE)
    except SystemZookeeperError:
        return False
    return True


def overwrite(client, count):
    """Grow only the log. A write may be rejected while a snapshot lags behind."""
    for _ in range(count):
        eventually(lambda: is_admitted(client.set, "/leak"), "an overwrite is admitted")


def has_alarm(servers, kind):
    return f"Alarm {kind}:" in servers.word(1, "quor")


def latest_epoch(servers):
    logs = "".join(servers.log(sid) for sid in servers.ids)
    return max(map(int, re.findall(r" epoch=(\d+)", logs)))


def fill_restart_and_clean_up(servers, alarm, overwrites):
    """Run a client with a leak against servers of which a quorum holds 4 MiB."""
    with servers.running():
        with connected(servers.hosts) as client:
            client.create("/leak", VALUE)
            created = sum(is_admitted(client.create, f"/leak/{number}") for number in range(120))
            assert 70 <= created <= 82
            overwrite(client, overwrites)
        eventually(lambda: has_alarm(servers, alarm), "the alarm is raised")
        servers.check_alive()
        servers.kill(*servers.ids)
        servers.start_all()
        servers.wait_serving()
        with connected(servers.hosts) as client:
            assert len(client.get_children("/leak")) == created
            with pytest.raises(SystemZookeeperError):
                client.create("/more", VALUE * 12)
            client.delete("/leak", recursive=True)
            client.create("/more", VALUE * 12)
        eventually(lambda: not has_alarm(servers, alarm), "the alarm is cleared")


def test_a_runaway_client_does_not_exhaust_the_memory(keepright):
    limits = {1: 16 * MIB, 2: 16 * MIB, 3: 0}
    servers = Ensemble(keepright, lines=lambda sid: [f"admission.memoryBytes={limits[sid]}"])
    fill_restart_and_clean_up(servers, "memory", overwrites=10)


@pytest.mark.settings(SMALL_MEMORY)
def test_recipes_fail_over_while_a_client_fills_the_ensemble(servers, cleanup):
    cleanup.enter_context(filled(servers))
    for name in ["before", "after"]:
        with connected(servers.hosts) as successor:
            waiter = successor.Lock(f"/{name}/lock")
            with connected(servers.hosts) as holder:
                assert holder.Lock(f"/{name}/lock").acquire(timeout=30)
                holder.Party(f"/{name}/party").join()
                assert not waiter.acquire(blocking=False)
            assert waiter.acquire(timeout=30)
            counter = successor.Counter(f"/{name}/counter")
            counter += 1
        leader = servers.leader()
        servers.kill(leader)
        servers.start(leader)
        servers.wait_serving()


@pytest.mark.root
def test_many_large_writes_do_not_exceed_a_cgroup(keepright):
    with Confined(keepright, 256).running() as servers:
        value = bytes(500_000)
        creates = (create(f"/{number}", value) for number in itertools.count())
        count = pipeline(servers.host(1), creates, window=4)
        assert 120 < count < 135

        epoch = latest_epoch(servers)
        rejected, lost = set(), set()

        def try_to_write(number):
            steps = iter(range(6))
            writes = (set_data(f"/{(6 * number + it) % count}", value) for it in steps)
            try:
                # A server whose memory is nearly full refuses large values for a moment.
                return pipeline(servers.host(number % 3 + 1), writes, window=1) == 6
            except ConnectionError:
                servers.check_alive()
                is_in_handshake = next(steps, None) == 0
                (rejected if is_in_handshake else lost).add(number % 3 + 1)
                return False

        def write(number):
            eventually(lambda: try_to_write(number), "a client completes its writes", limit=120)

        with ThreadPoolExecutor(165) as pool:
            list(pool.map(write, range(165)))
        # This load can stall the leader until it is replaced, or a follower until it needs a
        # snapshot. Nothing else may close a connection.
        for sid in lost:
            assert latest_epoch(servers) > epoch or "replaced by a snapshot" in servers.log(sid)
        # A shorter stall can end a serving period, and with it the handshakes in flight.
        for sid in rejected:
            assert "serving=false" in servers.log(sid).partition("serving=true")[2]
        assert servers.take_peak() < 0.9 * 256
        # A server that kept the memory of replaced values could refuse large writes permanently.
        is_released = lambda: max(map(servers.used_bytes, servers.ids)) < 128 * MIB
        eventually(is_released, "the servers release the memory of the old values")


@pytest.mark.settings(f"admission.memoryBytes={16 * MIB}", "snapCount=100")
def test_a_full_follower_receives_a_snapshot_in_the_same_process(servers):
    leader = servers.wait_serving()
    follower = leader % 3 + 1
    with connected(servers.host(leader)) as client:
        paths = [client.create("/value", VALUE, sequence=True) for _ in range(70)]
        eventually(lambda: len(servers.digests()) == 1, "the follower has the data")
        servers.kill(follower)
        for path in paths * 10:
            client.set(path, os.urandom(len(VALUE)))
    servers.start(follower)
    servers.wait_serving()
    eventually(lambda: len(servers.digests()) == 1, "the follower has the new data")
    eventually(lambda: "replaced by a snapshot" in servers.log(follower), "it stores the snapshot")
    assert servers.log(follower).count("starting server") == 2


@pytest.mark.settings(f"admission.memoryBytes={16 * MIB}")
def test_a_refused_multi_raises_an_error_except_for_clickhouse(servers):
    def put_all(client):
        client.LockingQueue("/jobs").put_all([VALUE] * 10)

    with connected(servers.hosts) as client, connected(servers.hosts) as clickhouse:
        stored = 0
        with pytest.raises(SystemZookeeperError):
            for _ in range(20):
                put_all(client)
                stored += 10
        assert len(client.LockingQueue("/jobs")) == stored
        with pytest.raises(NoNodeError):
            clickhouse.get("/keeper/api_version")
        transaction = clickhouse.transaction()
        transaction.create("/jobs/entries/large", VALUE * 15)
        assert [type(it) for it in transaction.commit()] == [SystemZookeeperError]


@pytest.mark.root
def test_tools_fit_beside_a_server_that_a_leak_of_locks_has_filled(keepright):
    with Confined(keepright, 256, count=1).running() as servers:
        host, home = servers.host(1), servers.home(1)
        pipeline(host, [create("/locks", b"")], window=1)
        leak = (create(f"/locks/{number:060}", b"") for number in itertools.count())
        count = 1000 * pipeline(host, in_multis(leak, 1000), window=4)
        assert count > 350_000
        with connected(host) as client:
            assert len(client.get_children("/locks")) == count
        for tool in [
            ("backup", home, "backup.tar.gz"),
            ("fsck", home),
            ("shell", host, "deleteall", "/locks"),
        ]:
            run(*servers.inside(1, keepright, *tool))
        assert servers.take_peak() < 0.9 * 256
        assert pipeline(host, [create("/locks", VALUE)], window=1) == 1


@pytest.mark.root
def test_fragmented_memory_stops_growth_until_a_cleanup(keepright):
    with Confined(keepright, 256, count=1).running() as servers:
        host = servers.host(1)
        for size in [2000, 5000, 3000, 7000, 1500, 4000, 6000]:
            paths = (f"/{size}/{number}" for number in itertools.count())
            pipeline(host, [create(f"/{size}", b"")], window=1)
            count = 20 * pipeline(host, in_multis((create(it, bytes(size)) for it in paths), 20), 4)
            if "new data is refused" in servers.word(1, "quor"):
                break
            # Each remaining value keeps the allocator from releasing its neighbors.
            deletes = (delete(f"/{size}/{number}") for number in range(count) if number % 8)
            pipeline(host, in_multis(deletes, 100), window=4)
        else:
            pytest.fail("the memory has not become short")
        assert servers.take_peak() < 0.9 * 256
        with connected(host) as client:
            assert client.Lock("/lock").acquire(timeout=30)
            for name in set(client.get_children("/")) - {"zookeeper", "lock"}:
                run(keepright, "shell", host, "deleteall", f"/{name}")
        large = [create("/large", VALUE * 20)]
        eventually(lambda: pipeline(host, large, window=1), "the server accepts data again")


def test_deleteall_removes_a_deep_subtree(keepright):
    servers = Ensemble(keepright, count=1)
    with servers.running():
        host, depth = servers.host(1), 2100
        chain = (create("/d" * level, b"") for level in range(1, depth + 1))
        assert pipeline(host, chain, window=100) == depth
        run(keepright, "shell", host, "deleteall", "/d")
        with connected(host) as client:
            assert not client.exists("/d")
            assert client.last_zxid & 0xFFFFFFFF < 4 * depth


def test_config_check_explains_the_risk_of_a_raised_limit(keepright):
    servers = Ensemble(keepright, count=1, lines=[f"admission.memoryBytes={16 * MIB}"])
    with servers.running():
        check = [keepright, "config", "check", f"{servers.home(1)}/zoo.cfg", "-D"]
        for mebibytes, warns in [(4, False), (8, True)]:
            result = attempt(*check, f"admission.dataBytes={mebibytes * MIB}")
            assert ("may then kill it" in result.stdout) == warns


def test_the_checks_warn_before_a_start_with_too_much_data(keepright):
    servers = Ensemble(keepright, count=1)
    with servers.running(), connected(servers.hosts) as client:
        for _ in range(80):
            client.create("/value", VALUE, sequence=True)
    check = [keepright, "config", "check", "--strict", f"{servers.home(1)}/zoo.cfg", "-D"]
    for key, place in [("memoryBytes", "memory"), ("diskBytes", "volume of dataDir")]:
        result = attempt(*check, f"admission.{key}={16 * MIB}")
        assert result.returncode == 1 and f"enlarge the {place}" in result.stdout
        assert "enlarge" not in attempt(*check, f"admission.{key}={32 * MIB}").stdout


@pytest.mark.namespaces
def test_a_lock_is_created_when_another_program_has_filled_the_volume(keepright):
    servers = Ensemble(keepright, count=1)
    home = Path(servers.home(1), "version-2")
    mount(servers.home(1), 256)
    with servers.running(), connected(servers.hosts) as client:
        for _ in range(200):
            client.create("/leak", VALUE, sequence=True)
        sh(f"fallocate -l {shutil.disk_usage(home).free - 16 * MIB} {home}/ballast")
        eventually(lambda: has_alarm(servers, "disk_space"), "the alarm is raised")
        assert client.Lock("/lock").acquire(timeout=30)


@pytest.mark.namespaces
def test_a_runaway_client_does_not_fill_the_disks(keepright):
    # Server 2 has a volume for its log, and server 3 would keep far more files than fit.
    lines = {1: [], 3: ["autopurge.purgeInterval=1", "autopurge.snapRetainCount=100"]}
    # The scrubber is always reading the files that a purge removes.
    scrubber = ["scrub.intervalMs=1", f"scrub.bytesPerSecond={MIB}"]
    servers = Ensemble(keepright, lines=lambda sid: lines[sid] + scrubber)
    lines[2] = [f"dataLogDir={servers.dir}/logs"]
    mount(f"{servers.dir}/logs", 16)
    for sid, mebibytes in {1: 16, 2: 12, 3: 16}.items():
        mount(servers.home(sid), mebibytes)
    fill_restart_and_clean_up(servers, "disk_space", overwrites=320)


@pytest.mark.namespaces
def test_overwrites_are_rejected_while_a_backup_prevents_purges(keepright):
    servers = Ensemble(keepright, count=1)
    mount(servers.home(1), 16)
    with servers.running(), connected(servers.hosts) as client:
        client.create("/leak", VALUE)
        client.create("/other", VALUE)
        lock = os.open(Path(servers.home(1), "version-2"), os.O_RDONLY)
        fcntl.flock(lock, fcntl.LOCK_SH)
        assert 150 < sum(is_admitted(client.set, "/leak") for _ in range(400)) < 300
        assert has_alarm(servers, "disk_space")
        client.delete("/other")
        os.close(lock)
        overwrite(client, 100)


@pytest.mark.namespaces
def test_a_server_frees_its_log_when_another_program_fills_the_volume(keepright):
    servers = Ensemble(keepright, count=1)
    home = Path(servers.home(1), "version-2")
    mount(servers.home(1), 256)
    with servers.running(), connected(servers.hosts) as client:
        client.create("/leak", VALUE)
        overwrite(client, 150)
        sh(f"fallocate -l {shutil.disk_usage(home).free - MIB} {home}/ballast")

        def has_space():
            client.set("/", b"")
            return shutil.disk_usage(home).free > 2 * MIB

        eventually(has_space, "the server purges its log")
        overwrite(client, 200)
