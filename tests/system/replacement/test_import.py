"""keepright recovers ZooKeeper's tree from fuzzy snapshots and from logs with unusual digests."""

import contextlib
import itertools
import json
import shutil
from pathlib import Path

import pytest
from hosts import KEEPRIGHT, LIMIT_S, RELEASES, ZOOKEEPER, Hosts, read_tree
from kazoo.protocol.serialization import Create
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from harness.clients import connected
from harness.ensemble import Ensemble
from harness.process import attempt, eventually, output

pytestmark = pytest.mark.namespaces


@pytest.mark.parametrize("charset", ["US-ASCII", "ISO-8859-1", "GBK"])
def test_name_beyond_ascii(keepright, zookeeper, charset):
    """ZooKeeper computes a digest from the path in Java's default character set."""
    java = [f"-Dfile.encoding={charset}"]
    servers = Hosts(keepright, zookeeper, lines=["snapCount=100"], java=java).started()
    with connected(servers.hosts) as session:
        for _ in range(150):
            session.create("/café/日-", sequence=True, makepath=True)
    names = []
    # The second KEEPRIGHT is a restart.
    for kind in [KEEPRIGHT, KEEPRIGHT, ZOOKEEPER]:
        for sid in servers.leader_last():
            servers.replace(sid, kind)
            names.append(f"é日-{len(names)}")
            servers.write(names[-1])
        servers.check_written(*names)
    # keepright cannot compute digests in GBK, which now differ from the start of an epoch. The
    # preflight check reports that, and the book's remedy is a resynchronization.
    results = {sid: servers.preflight(sid, wait=0) for sid in servers.leader_last()}
    failed = [sid for sid, result in results.items() if result.returncode == 1]
    assert bool(failed) == (charset == "GBK")
    for sid in failed:
        assert "digest mismatch" in results[sid].stdout, results[sid].stdout
        servers.stop(sid)
        shutil.rmtree(servers.files(sid))
        servers.started()
        # Without a log, keepright would suspect a missing dataLogDir.
        names.append(f"resynchronized-{sid}")
        servers.write(names[-1])
    servers.replace_all(KEEPRIGHT)
    servers.check_written(*names)


def create_container_with_plain_opcode(session):
    # Some libraries request a container with the opcode of an ordinary create.
    result = session.handler.async_result()
    session._call(Create("/container", b"", OPEN_ACL_UNSAFE, 4), result)
    result.get(LIMIT_S)


def test_write_whose_digest_the_leader_predicts_wrongly(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper).started()
    servers.write("before")
    servers.replace(servers.leader_last()[0], KEEPRIGHT)
    with connected(servers.hosts) as session:
        create_container_with_plain_opcode(session)
        servers.replace_all(KEEPRIGHT)
        servers.check_written("before")


def test_next_write_repairs_a_wrong_digest_at_the_start_of_an_epoch(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "ZZ").started()
    with connected(servers.hosts, timeout=60) as session:
        servers.replace(servers.leader(), ZOOKEEPER)
        eventually(lambda: session.connected, "the client reconnects", LIMIT_S)
        create_container_with_plain_opcode(session)
        assert session.last_zxid % 2**32 == 1
        assert "digest mismatch" in attempt(keepright, "fsck", servers.home(1)).stdout
        with connected(servers.hosts):
            servers.replace_all(KEEPRIGHT)
            servers.wait_healthy()


def test_quiet_client_that_has_seen_the_start_of_an_epoch(keepright, zookeeper):
    """No transaction has the zxid with which ZooKeeper starts an epoch."""
    servers = Hosts(keepright, zookeeper, "ZZ").started()
    with connected(servers.host(2), timeout=60) as session:
        session.create("/lock", ephemeral=True)
        servers.replace(2, ZOOKEEPER)
        eventually(lambda: session.connected, "the client reconnects", LIMIT_S)
        assert session.exists("/lock") and session.last_zxid % 2**32 == 0
        servers.replace_all(KEEPRIGHT)
        eventually(lambda: session.connected, "the client reconnects", LIMIT_S)
        assert session.exists("/lock").ephemeralOwner == session.client_id[0]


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


def is_fuzzy(keepright, snapshot):
    """Return whether the only snapshot of a directory has a znode that is newer than its name."""
    lines = output(keepright, "dump", snapshot.parent, "--json", "--only", "snapshot").splitlines()
    znodes = [it for it in map(json.loads, lines) if it["kind"] == "znode"]
    return any(int(it["czxid"], 16) > int(snapshot.suffix[1:], 16) for it in znodes)


def rebuild_jobs(servers, batch, sessions):
    """Create 300 subtrees, and rebuild each once. A second time would repair a wrong replay."""
    paths = [f"/jobs/{batch}-{number}" for number in range(300)]
    with connected(servers.hosts) as session:
        multi = session.transaction()
        for path in [*paths, *(f"{it}/first" for it in paths)]:
            multi.create(path)
        multi.commit()
    for first in range(0, len(paths), 30):
        with contextlib.ExitStack() as brief:
            session = (sessions or brief).enter_context(connected(servers.hosts, timeout=60))
            numbers = range(first, first + 30)
            for result in [it for n in numbers for it in rebuild(session, n, paths[n])]:
                result.get(timeout=LIMIT_S)


def fuzzy_snapshots(keepright, directory):
    """Yield the fuzzy snapshots of a running server. The last one may be incomplete."""
    for snapshot in sorted(directory.glob("snapshot.1????????"))[:-1]:
        alone = Path(snapshot.name, "version-2")
        alone.mkdir(parents=True, exist_ok=True)
        if is_fuzzy(keepright, Path(shutil.copy(snapshot, alone))):
            yield alone / snapshot.name


@pytest.mark.parametrize("release, digests", [*((it, "true") for it in RELEASES), ("3.9", "false")])
def test_subtrees_are_recreated_during_snapshots(keepright, zookeeper, release, digests):
    lines = ["snapCount=250", f"digest.enabled={digests}"]
    servers = Hosts(keepright, zookeeper, lines=lines).started()
    with connected(servers.hosts) as session:
        multi = session.transaction()
        multi.create("/jobs")
        # The ballast makes the traversal of the jobs take some time.
        for number in range(1000):
            multi.create(f"/jobs/ballast-{number}", bytes(500))
        multi.commit()
    # The logs of old releases lack the ephemerals of a closed session, so their sessions stay open.
    sessions = contextlib.ExitStack() if release < "3.6" else None
    for batch in itertools.count():
        assert batch < 10, "no snapshot has overlapped with a write"
        rebuild_jobs(servers, batch, sessions)
        if snapshots := list(fuzzy_snapshots(keepright, servers.files(1))):
            break
    print(f"ZooKeeper {release} has written {len(snapshots)} fuzzy snapshots")
    expected = read_tree(servers.host(1), "/jobs")
    # With the epoch files of a member, a server would refuse to start alone.
    others = shutil.ignore_patterns("snapshot.*", "*Epoch")
    logs = shutil.copytree(servers.files(1), "logs", ignore=others)
    servers.replace_all(KEEPRIGHT)
    servers.wait_healthy()
    for sid in servers.ids:
        assert read_tree(servers.host(sid), "/jobs") == expected

    for snapshot in snapshots:
        alone = Ensemble(keepright, 1, [*lines, "maxSessionTimeout=60000"])
        shutil.copy(snapshot, shutil.copytree(logs, Path(alone.home(1), "version-2")))
        with alone.running():
            assert read_tree(alone.hosts, "/jobs") == expected, snapshot
