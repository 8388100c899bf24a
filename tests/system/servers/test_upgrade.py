"""Tests rolling upgrades and downgrades, and the data directories of each ensemble version."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import tarfile
import threading
import time
from pathlib import Path

import pytest
from kazoo.exceptions import KazooException
from kazoo.security import READ_ACL_UNSAFE

from harness import ROOT
from harness.clients import close, connect, connected
from harness.ensemble import SUPERUSER, Ensemble
from harness.process import eventually, run
from harness.variants import build_variant, edited_sources

VERSIONS = ROOT / "tests/versions"


class Writer(threading.Thread):
    """Creates znodes until it is stopped, and records the acknowledged ones."""

    def __init__(self, hosts):
        super().__init__(daemon=True)
        self.client = connect(hosts)
        self.client.create("/made")
        self.client.create("/session", ephemeral=True)
        self.made, self.ends = [], threading.Event()

    def run(self):
        number = 0
        while not self.ends.wait(0.002):
            number += 1
            try:
                self.client.create(f"/made/{number}", b"")
                self.made.append(str(number))
            except KazooException:
                # The server stopped, so the write may or may not have been applied.
                pass


def replace(ensemble, binary, writer, ids=None):
    """Replace these servers. The default is the book's order: all of them, with the leader last."""
    ensemble.binary = os.path.abspath(binary)
    leader = ensemble.wait_serving()
    for sid in ids or sorted(ensemble.ids, key=lambda sid: sid == leader):
        ensemble.stop(sid)
        ensemble.start(sid)
        ensemble.wait_serving()
        # Let the clients reconnect and write.
        before = len(writer.made)
        time.sleep(2)
        # Each write has its own time limit, because a busy machine can need seconds for one.
        for aim in range(before, before + 20):
            eventually(lambda: len(writer.made) > aim, "the writes resume")


@contextlib.contextmanager
def checked_load(ensemble):
    """Run clients during a block. They must lose no acknowledged write, and keep their session."""
    writer = Writer(ensemble.hosts)
    writer.start()
    settings = "--rate 300 --reads 50 --seconds 600 --json".split()
    command = [ensemble.binary, "bench", ensemble.hosts, *settings]
    load = subprocess.Popen(command, stdout=subprocess.PIPE)
    try:
        yield writer
    finally:
        writer.ends.set()
        load.send_signal(signal.SIGINT)
        received, _ = load.communicate(timeout=60)
    writer.join(60)
    metrics = json.loads(received)
    missing = set(writer.made) - set(writer.client.get_children("/made"))
    assert writer.client.exists("/session"), "the session has expired"
    close(writer.client)
    assert not missing, f"acknowledged znodes are missing: {sorted(missing)[:10]}"
    assert len(writer.made) > 100 and metrics["writes"]["count"] > 100, (len(writer.made), metrics)
    assert metrics["rejected"] == 0, metrics
    eventually(lambda: len(ensemble.digests()) == 1, "the trees are equal")
    for sid in ensemble.ids:
        assert "cannot decode peer messages" not in ensemble.log(sid)
    print(f"all {len(writer.made)} acknowledged znodes are present")
    print(f"longest pause: {metrics['longest_pause_ms']} ms; {metrics['lost']} requests lost")


@pytest.fixture(scope="session")
def next_keepright():
    """The path of a server that is built with the example of a new version."""
    return build_variant(VERSIONS / "next.toml")


def as_superuser(ensemble, *command):
    arguments = [ensemble.binary, *command, ensemble.hosts, "--auth", "-"]
    return run(*arguments, input="digest super:test", check=False, capture_output=True)


def versions(ensemble, kind="ensemble"):
    done = run(ensemble.binary, "upgrade", "status", ensemble.hosts, "--json", capture_output=True)
    return {server["versions"][kind] for server in json.loads(done.stdout)}


def data(ensemble, sid):
    return Path(ensemble.home(sid), "version-2")


def assert_does_not_start(ensemble, sid, binary, error):
    """Check that `binary` rejects the directory of a server, and changes nothing in it."""

    def files():
        return {path: path.read_bytes() for path in data(ensemble, sid).iterdir()}

    ensemble.stop(sid)
    before = files()
    command = [binary, "server", "--config", Path(ensemble.home(sid), "zoo.cfg")]
    done = run(*command, check=False, capture_output=True, timeout=60)
    assert done.returncode == 1 and error in done.stderr, done.stderr
    assert files() == before
    ensemble.start(sid)
    ensemble.wait_serving()


@pytest.mark.quick
@pytest.mark.timing
def test_upgrade_and_rollback_under_load(servers, keepright, options):
    with checked_load(servers) as writer:
        for successor in (options.other or keepright, keepright):
            replace(servers, successor, writer)


@pytest.mark.quick
def test_example_of_a_new_version_matches_the_source():
    assert edited_sources(VERSIONS / "next.toml")


@pytest.mark.settings(SUPERUSER, "snapCount=500")
def test_builds_with_different_formats(next_keepright, keepright, servers):
    old, new = keepright, next_keepright
    with checked_load(servers) as writer:
        # The old build leads during the upgrade, and the new one during the downgrade.
        replace(servers, new, writer)
        assert (versions(servers), versions(servers, "latest")) == ({1}, {2})
        replace(servers, old, writer)

        replace(servers, new, writer, [1, 2])
        assert "does not support it" in as_superuser(servers, "upgrade", "finalize").stderr
        replace(servers, new, writer, [3])
        assert as_superuser(servers, "upgrade", "finalize").stdout == "The ensemble version is 2.\n"
        eventually(lambda: versions(servers) == {2}, "all servers have the new version")

        # The start of the new build between these two attempts converts the metadata file.
        assert_does_not_start(servers, 1, old, "has ensemble version 2")
        assert_does_not_start(servers, 1, old, "has format version 2")
        servers.stop(2)
        shutil.rmtree(data(servers, 2))
        servers.binary = old
        servers.start(2)
        error = "server 2 does not support ensemble version 2"
        eventually(lambda: error in servers.log(2), "the empty server reports its problem")
        assert servers.mode(2) is None
        servers.stop(2)
        servers.binary = new
        servers.start(2)
        replace(servers, new, writer)


def record_directories(keepright):
    """Archive the directories of an ensemble with the latest version, with snapshots and logs."""
    with Ensemble(keepright, 3, ["snapCount=20"]).running() as servers:
        with connected(servers.hosts) as client:
            for number in range(25):
                client.create(f"/recorded/{number}", str(number).encode(), makepath=True)
            client.create("/protected", acl=READ_ACL_UNSAFE)
        # A second epoch adds a record to the lineage, and a log that names its predecessor.
        leader = servers.wait_serving()
        servers.stop(leader)
        servers.start(leader)
        servers.wait_serving()
        with connected(servers.hosts) as client:
            multi = client.transaction()
            multi.create("/later", b"epoch")
            multi.set_data("/recorded", b"complete")
            multi.commit()
        [version] = versions(servers)
    with tarfile.open(VERSIONS / f"{version}.tar.gz", "w:gz") as archive:
        for sid in servers.ids:
            archive.add(data(servers, sid), data(servers, sid).relative_to(servers.dir))


@pytest.mark.quick
def test_recorded_directories(keepright, options):
    if options.record:
        record_directories(keepright)
    archives = {int(path.name.split(".")[0]): path for path in VERSIONS.glob("*.tar.gz")}
    assert archives
    for version, path in archives.items():
        servers = Ensemble(keepright)
        run("tar", "-xzf", path, "-C", servers.dir)
        with servers.running(), connected(servers.hosts) as client:
            assert versions(servers) == {version}
            assert versions(servers, "latest") <= set(archives), "record the latest version"
            for number in range(25):
                assert client.get(f"/recorded/{number}")[0] == str(number).encode()
            assert client.get_acls("/protected")[0] == READ_ACL_UNSAFE
            assert client.get("/later")[0] == b"epoch"
            assert client.get("/recorded")[0] == b"complete"
        # Recovery could otherwise hide that it takes an old format for corruption.
        assert not any("recovery warning" in servers.log(sid) for sid in servers.ids)
