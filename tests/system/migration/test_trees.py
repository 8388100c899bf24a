"""Checks that keepright has the same tree as ZooKeeper, and what it does if the digests differ."""

import contextlib
import json
import shutil
import struct
import zlib
from pathlib import Path

import pytest
from kazoo.protocol.serialization import Create
from kazoo.security import OPEN_ACL_UNSAFE, make_acl
from mixed import KEEPRIGHT, VERSIONS, ZOOKEEPER, Mixed

from harness.clients import connected
from harness.ensemble import Ensemble
from harness.process import attempt, eventually, output

LIMIT_S = 120
PATHS = [f"/jobs/{number}" for number in range(300)]


@contextlib.contextmanager
def led_by_zookeeper(keepright, version, *lines, data=None):
    """Run keepright as the servers 1 and 2 with copies of `data`, and ZooKeeper as server 3."""
    servers = Mixed(keepright, version, 3)
    servers.kinds |= {1: KEEPRIGHT, 2: KEEPRIGHT}
    servers.lines = lambda sid: [*servers.settings(sid), "preAllocSize=64", *lines]
    for sid in [1, 2] if data else []:
        shutil.copytree(data, files(servers, sid))
    try:
        servers.start_all()
        servers.wait_safe()
        yield servers
    finally:
        servers.kill(*servers.processes)
    shutil.rmtree(servers.dir)


def files(servers, sid):
    return Path(servers.home(sid), "version-2")


def write_everywhere(servers, parent=""):
    for sid in servers.ids:
        with connected(servers.host(sid)) as session:
            session.create(f"{parent}/n-", sequence=True, ephemeral=True)
        if servers.kinds[sid] == KEEPRIGHT:
            assert servers.metrics(sid)["zk_digest_mismatches_count"] == "0"


@pytest.mark.parametrize("charset", ["US-ASCII", "ISO-8859-1", "GBK"])
def test_name_beyond_ascii(keepright, charset, monkeypatch):
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"-Dfile.encoding={charset}")
    with led_by_zookeeper(keepright, "3.9", "snapCount=100") as servers:
        with connected(servers.host(3)) as session:
            for _ in range(150):
                session.create("/café/日-", sequence=True, makepath=True)
        servers.wait_safe()
        assert "digest differs from ZooKeeper's" in servers.log(1)
        for sid, kind in [(1, KEEPRIGHT), (3, KEEPRIGHT), (2, ZOOKEEPER)]:
            servers.replace(sid, kind)
            servers.wait_safe()
            write_everywhere(servers, "/café")
            servers.wait_safe()


def create_container_with_plain_opcode(session):
    # Some libraries request a container with the opcode of an ordinary create.
    result = session.handler.async_result()
    session._call(Create("/container", b"", OPEN_ACL_UNSAFE, 4), result)
    result.get(LIMIT_S)


def test_write_whose_digest_the_leader_predicts_wrongly(keepright):
    with led_by_zookeeper(keepright, "3.9") as servers, connected(servers.host(3)) as session:
        create_container_with_plain_opcode(session)
        eventually(lambda: "digest differs" in servers.log(1), "the alarm", LIMIT_S)
        for sid in [1, 3]:
            servers.wait_safe()
            servers.replace(sid, KEEPRIGHT)
        servers.wait_safe()
        write_everywhere(servers)


def test_next_write_repairs_a_wrong_digest_at_the_start_of_an_epoch(keepright):
    with (
        led_by_zookeeper(keepright, "3.9", "maxSessionTimeout=300000") as servers,
        connected(servers.host(3), timeout=300) as session,
    ):
        servers.replace(3, ZOOKEEPER)
        eventually(lambda: servers.mode(3) == "leader" and session.connected, "an epoch", LIMIT_S)
        create_container_with_plain_opcode(session)
        assert session.last_zxid % 2**32 == 1
        fsck = lambda: attempt(keepright, "fsck", servers.home(3))
        eventually(lambda: "digest mismatch" in fsck().stdout, "recovery would fail")
        servers.wait_safe()
        servers.replace(3, KEEPRIGHT)
        servers.wait_safe()


def rewrite_log(path, old, new):
    """Replace some bytes of a log with as many others, and correct the checksums."""
    log, at = bytearray(path.read_bytes().replace(old, new)), 16
    while length := int.from_bytes(log[at + 8 : at + 12]):
        struct.pack_into(">Q", log, at, zlib.adler32(log[at + 12 : at + 12 + length]))
        at += length + 13
    path.write_bytes(log)


@pytest.mark.parametrize("version", ["3.9", "3.5"])
def test_different_tree_blocks_the_next_step_but_no_client(keepright, version):
    with led_by_zookeeper(keepright, version) as servers:
        with connected(servers.host(3)) as session:
            session.create("/a", b"right")
        logs = lambda: list(files(servers, 3).glob("log.*"))
        eventually(lambda: any(b"right" in it.read_bytes() for it in logs()), "the record")
        servers.stop(3)
        for log in logs():
            rewrite_log(log, b"right", b"wrong")
        servers.start(3)
        alarm = files(servers, 1) / "keepright.differs"
        for count in [1, 2]:
            eventually(
                lambda: 'data of the znode "/a"' in servers.log(1), f"alarm {count}", LIMIT_S
            )
            servers.wait_serving()
            write_everywhere(servers)
            assert servers.metrics(1)["zk_alarm_zookeeper_tree"] == "1.0"
            assert "(differs at" in str(servers.migration_status()["obstacles"])
            eventually(alarm.exists, "the alarm is stored")
            servers.stop(1)
            Path(servers.home(1), "log").unlink()
            servers.start(1)

        servers.stop(3)
        shutil.rmtree(files(servers, 3))
        # Without a ZooKeeper leader, no comparison can raise the alarm again.
        servers.replace(1, KEEPRIGHT)
        servers.wait_serving()
        assert "server 1 has not confirmed" in str(servers.migration_status("--finalize"))
        servers.start(3)
        servers.wait_safe()
        eventually(lambda: not alarm.exists(), "the end of the alarm is stored")
        with connected(servers.host(3)) as session:
            assert session.get("/a")[0] == b"right"


def rebuild(session, number, path):
    """Delete a subtree and create it again. Return the pending results."""
    acl = [*OPEN_ACL_UNSAFE, make_acl("digest", f"user{number}:hash", read=True)]
    if number % 2:
        multi = session.transaction()
        multi.set_data(path, b"old")
        multi.delete(f"{path}/first")
        multi.delete(path)
        multi.create(path, b"new", acl)
        multi.create(f"{path}/second", ephemeral=True)
        return [multi.commit_async()]
    return [
        session.set_async(path, b"old"),
        session.delete_async(f"{path}/first"),
        session.delete_async(path),
        session.create_async(path, b"new"),
        session.create_async(f"{path}/second", ephemeral=True),
        session.set_acls_async(path, acl),
    ]


def read_jobs(host):
    with connected(host) as session:
        session.sync("/")
        reads = [session.get_async, session.get_acls_async, session.get_children_async]
        results = [read(path) for path in PATHS for read in reads]
        return [result.get(LIMIT_S) for result in results]


def is_fuzzy(keepright, snapshot):
    """Return whether the only snapshot of a directory has a znode that is newer than its name."""
    lines = output(keepright, "dump", snapshot.parent, "--json", "--only", "snapshot").splitlines()
    znodes = [it for it in map(json.loads, lines) if it["kind"] == "znode"]
    return any(int(it["czxid"], 16) > int(snapshot.suffix[1:], 16) for it in znodes)


@pytest.mark.parametrize("version, digests", [*((it, "true") for it in VERSIONS), ("3.9", "false")])
def test_subtrees_are_recreated_during_snapshots(keepright, version, digests):
    """Load each snapshot that ZooKeeper has written under load, and one that it has sent."""
    lines = ["snapCount=250", f"digest.enabled={digests}"]
    with led_by_zookeeper(keepright, version, *lines) as servers, contextlib.ExitStack() as stack:
        with connected(servers.host(3)) as session:
            multi = session.transaction()
            for path in ["/jobs", *PATHS, *(f"{it}/first" for it in PATHS)]:
                multi.create(path)
            # The ballast makes the traversal of the jobs take some time.
            for number in range(6000):
                multi.create(f"/jobs/ballast-{number}")
            multi.commit()
        servers.stop(1)
        shutil.rmtree(files(servers, 1))
        # Each path is rebuilt once, because a second time would repair a wrong replay.
        for first in range(0, len(PATHS), 30):
            session = stack.enter_context(connected(servers.host(3)))
            numbers = range(first, first + 30)
            for result in [it for n in numbers for it in rebuild(session, n, PATHS[n])]:
                result.get(LIMIT_S)
            if first == 0:
                servers.start(1)
            if version != "3.5":  # Its log lacks the ephemerals of a closed session.
                stack.close()
        servers.wait_safe()
        expected = read_jobs(servers.host(3))
        assert read_jobs(servers.host(1)) == expected

        originals = Path(shutil.copytree(files(servers, 3), "originals"))
        servers.replace(3, KEEPRIGHT)
        servers.wait_safe()
        assert read_jobs(servers.host(3)) == expected

    fuzzy = 0
    for snapshot in originals.glob("snapshot.*"):
        alone = Ensemble(keepright, 1, lines)
        shutil.copytree(originals, files(alone, 1), ignore=shutil.ignore_patterns("snapshot.*"))
        if is_fuzzy(keepright, Path(shutil.copy(snapshot, files(alone, 1)))):
            fuzzy += 1
            if digests == "false":
                # An empty ZooKeeper server must not receive this snapshot as it is.
                with led_by_zookeeper(keepright, version, data=files(alone, 1)) as servers:
                    assert read_jobs(servers.host(3)) == expected, snapshot
            with alone.running():
                assert read_jobs(alone.hosts) == expected, snapshot
        shutil.rmtree(alone.dir)
    print(f"ZooKeeper {version} has written {fuzzy} fuzzy snapshots")
    if not fuzzy:
        pytest.skip("no snapshot has overlapped with a write")
