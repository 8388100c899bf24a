"""Restores the kinds of backups that existing jobs take (docs/src/operators/restore.md)."""

import contextlib
import json
import os
import shutil
import signal
import tarfile
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from harness.clients import connected
from harness.ensemble import SUPERUSER, Ensemble, free_ports
from harness.process import attempt, eventually, output, run, sh

pytestmark = pytest.mark.quick


def download(port, credentials):
    headers = {"Authorization": f"digest {credentials}"}
    request = urllib.request.Request(f"http://127.0.0.1:{port}/commands/snapshot", None, headers)
    with urllib.request.urlopen(request, timeout=30) as response:
        return response.read()


def take_backups(keepright, servers, port):
    """Return the paths of two backups, of a copy whose logs are older, of its archive, and of a snapshot."""
    home = Path(servers.home(1))
    run(keepright, "backup", home, "backup.tar.gz")
    run(
        keepright,
        "backup",
        "download.tar.gz",
        f"--server={servers.host(1)}",
        "--auth",
        home / "keepright.auth",
    )
    os.makedirs("copy/version-2")
    for is_log in [True, False]:
        for path in home.glob("version-2/*"):
            if path.name.startswith("log.") == is_log:
                shutil.copy(path, "copy/version-2")
        time.sleep(1.5 * is_log)
    with tarfile.open("copy.tar", "w") as archive:
        archive.add("copy")
    with pytest.raises(urllib.error.HTTPError):
        download(port, "super:wrong")
    Path("nightly").write_bytes(download(port, "super:test"))
    return ["backup.tar.gz", "download.tar.gz", "copy", "copy.tar", "nightly"]


@contextlib.contextmanager
def writing(client):
    has_ended = threading.Event()

    def write():
        while not has_ended.wait(0.01):
            client.create("/load/", sequence=True, makepath=True)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def destroy(servers, *sids):
    servers.kill(*sids)
    for sid in sids:
        shutil.rmtree(Path(servers.home(sid), "version-2"))


def test_each_kind_of_backup_restores_an_ensemble(keepright):
    (port,) = free_ports(1)
    admin = ["admin.enableServer=true", f"admin.serverPort={port}"]
    servers = Ensemble(keepright, lines=lambda sid: [SUPERUSER, *admin * (sid == 1)])
    with servers.running():
        with connected(servers.host(1)) as client:
            kept = {client.create("/kept/", sequence=True, makepath=True) for _ in range(50)}
            with writing(client):
                backups = take_backups(keepright, servers, port)
        for backup in backups:
            destroy(servers, *servers.ids)
            for sid in servers.ids:
                run(keepright, "restore", backup, servers.home(sid))
            servers.start_all()
            destroy(servers, servers.wait_serving() % 3 + 1)
            servers.start_all()
            servers.wait_serving()
            with connected(servers.hosts) as client:
                assert {f"/kept/{it}" for it in client.get_children("/kept")} == kept, backup
            eventually(lambda: len(servers.digests()) == 1, "the trees are equal")
        files = Path(servers.dir).glob("*/version-2/*")
        assert {it.stat().st_mode & 0o777 for it in files if it.suffix != ".tmp"} == {0o600}

        # Some jobs put a snapshot back under the name of an empty one. The error names the remedy.
        destroy(servers, *servers.ids)
        for sid in servers.ids:
            os.mkdir(f"{servers.home(sid)}/version-2")
            shutil.copy("nightly", f"{servers.home(sid)}/version-2/snapshot.0")
            servers.start(sid)
            assert servers.processes.pop(sid).wait(30) == 1
            assert f"`keepright restore {servers.home(sid)} --config" in servers.log(sid)
            run(keepright, "restore", servers.home(sid), servers.home(sid), "--yes")
        servers.start_all()
        with connected(servers.hosts) as client:
            assert len(client.get_children("/kept")) == len(kept)


def restored_znodes(keepright, source):
    return json.loads(output(keepright, "restore", source, "--dry-run", "--json"))["znodes"]


def test_an_archive_of_two_directories_with_sparse_logs_has_all_znodes(keepright):
    servers = Ensemble(keepright, count=1, lines=lambda _: [f"dataLogDir={servers.dir}/logs"])
    with servers.running(), connected(servers.hosts) as client:
        for _ in range(50):
            client.create("/kept/", sequence=True, makepath=True)
    # ZooKeeper preallocates its logs like this.
    sh(f"truncate --size=+64M {servers.dir}/logs/version-2/log.*")
    sh(f"tar --sparse -czf both.tar.gz -C {servers.dir} server-1 logs")
    assert restored_znodes(keepright, "both.tar.gz") == restored_znodes(keepright, servers.dir) > 50
    for options, problem in [("--format=pax logs", "extract the archive"), ("", "no data")]:
        sh(f"tar --sparse -czf other.tar.gz -C {servers.dir} {options} server-1")
        result = attempt(keepright, "restore", "other.tar.gz", "--dry-run")
        assert result.returncode == 1 and problem in result.stdout


@pytest.mark.settings(SUPERUSER)
def test_a_download_has_all_acknowledged_writes_or_fails(keepright, servers):
    leader = servers.wait_serving()
    follower = leader % 3 + 1
    Path("super.txt").write_text("digest super:test")
    backup = [keepright, "backup", f"--server={servers.host(follower)}", "--auth=super.txt"]
    with connected(servers.host(leader)) as client:
        servers.processes[follower].send_signal(signal.SIGSTOP)
        for _ in range(300):
            client.create("/kept/", bytes(10_000), sequence=True, makepath=True)
        servers.processes[follower].send_signal(signal.SIGCONT)
    if attempt(*backup, "current.tar.gz").returncode == 0:
        assert restored_znodes(keepright, "current.tar.gz") > 300
    servers.wait_serving()
    servers.kill(*(it for it in servers.ids if it != follower))
    result = attempt(*backup, "refused.tar.gz")
    assert result.returncode == 1 and "--allow-stale" in result.stdout
    assert "may have later writes" in output(*backup, "stale.tar.gz", "--allow-stale")


@pytest.mark.namespaces
def test_admitted_data_can_be_restored_on_its_own_volume(keepright):
    servers = Ensemble(keepright, count=1)
    home, value = servers.home(1), os.urandom(50_000)
    os.makedirs(home)
    sh(f"mount -t tmpfs -o size=64m volume {home}")
    with servers.running(), connected(servers.hosts) as client:
        paths = [client.create("/value", value, sequence=True) for _ in range(230)]
        for path in paths * 3:
            client.set(path, value)
    run(keepright, "backup", home, "backup.tar.gz")
    run(keepright, "restore", "backup.tar.gz", home, "--yes")
    assert restored_znodes(keepright, f"{home}/version-2.aside-1") > len(paths)
    with servers.running(), connected(servers.hosts) as client:
        client.create("/more", value * 10)


def test_empty_variables_count_as_unset(keepright, servers):
    run(keepright, "fsck", servers.home(1), env={"KEEPRIGHT_SERVER": "", "KEEPRIGHT_AUTH": ""})


def test_an_extracted_backup_must_reach_its_manifest(keepright):
    servers = Ensemble(keepright, count=1)
    home = servers.home(1)
    with servers.running(), connected(servers.hosts) as client:
        for _ in range(50):
            client.create("/kept/", bytes(1000), sequence=True, makepath=True)
        run(keepright, "backup", home, "backup.tar.gz")
    sh("mkdir cut && tar -xf backup.tar.gz -C cut && truncate --size=20000 cut/version-2/log.*")
    for source in ["cut", "cut/version-2"]:
        result = attempt(keepright, "restore", source, "--dry-run")
        assert result.returncode == 1 and "is incomplete" in result.stdout

    # The manifest must not hide the writes of a server that has used the extracted files.
    sh(f"rm -r {home}/version-2 && tar -xf backup.tar.gz -C {home}")
    with servers.running(), connected(servers.hosts) as client:
        client.create("/later")
    sh(f"tar -cf used.tar -C {home} keepright.backup keepright.lock version-2")
    expected = restored_znodes(keepright, "backup.tar.gz") + 1
    assert restored_znodes(keepright, home) == restored_znodes(keepright, "used.tar") == expected


@pytest.mark.namespaces
def test_a_restore_without_space_keeps_the_history(keepright):
    large, small = Ensemble(keepright, count=1), Ensemble(keepright, count=1)
    small.snap_count = "100"
    with large.running(), connected(large.hosts) as client:
        for _ in range(50):
            client.create("/value", os.urandom(500_000), sequence=True)
    home = Path(small.home(1))
    os.makedirs(home)
    sh(f"mount -t tmpfs -o size=24m volume {home}")
    with small.running(), connected(small.hosts) as client:
        for _ in range(500):
            client.set("/", b"old")
    before = sorted(home.glob("version-2/*"))
    result = attempt(keepright, "restore", large.home(1), home, "--yes")
    assert result.returncode == 1 and "enlarge the volume" in result.stdout
    assert sorted(home.glob("version-2/*")) == before
