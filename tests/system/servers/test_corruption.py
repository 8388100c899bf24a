"""Tests that servers repair corrupt files, and report what is lost (spec/extensions/repair.md)."""

import collections
import contextlib
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from kazoo.exceptions import ConnectionLoss

from harness.clients import connected
from harness.corruption import (
    combinations,
    files,
    fill,
    flip,
    restart_with_corruption,
    shown,
    value,
)
from harness.ensemble import Ensemble
from harness.process import LIMIT, eventually

pytestmark = pytest.mark.quick


def tool(servers, *words):
    done = subprocess.run([servers.binary, *words], capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


def disk(servers, sid):
    """Return the problems of its disk that a server reports."""
    with contextlib.suppress(OSError):
        return " ".join(
            re.findall("Alarm (?:corruption|disk_empty): .*", servers.word(sid, "quor"))
        )
    return ""


def reported_loss(servers, sid):
    text = disk(servers, sid).partition("no server has an intact copy")[2]
    ranges = re.findall(r"(0x\w+)(?: to (0x\w+))?", text)
    return [it for a, b in ranges for it in range(int(a, 16), int(b or a, 16) + 1)]


def assert_all_show(servers, count):
    servers.wait_serving()
    assert {shown(servers, sid) for sid in servers.ids} == {count}


def test_combinations_of_corrupt_copies(keepright, options):
    outcomes = collections.Counter()
    for combination in combinations(options, 4):
        print(sorted(combination))
        servers = Ensemble(keepright)
        try:
            if lost := restart_with_corruption(servers, combination):
                for sid in servers.ids:
                    eventually(lambda: reported_loss(servers, sid) == lost, "the loss is reported")
                assert not any(map(servers.mode, servers.ids))
            else:
                assert_all_show(servers, 4)
        finally:
            servers.kill(*servers.processes)
        outcomes["unrecoverable and reported" if lost else "recovered"] += 1
    print(dict(outcomes))


def test_one_flipped_bit_on_each_server(servers):
    fill(servers, 30)
    servers.stop(*servers.ids)
    for sid in servers.ids:
        flip(files(servers, sid, "log")[0], value(7 * sid))
    servers.start_all()
    assert_all_show(servers, 30)
    for sid in servers.ids:
        assert "repaired history is durable" in servers.log(sid)
        assert list(Path(servers.home(sid), "version-2").glob("corrupt.1.log.*"))
        assert tool(servers, "fsck", servers.home(sid))[0] == 0


@pytest.mark.settings("scrub.intervalMs=200")
def test_the_scrubber_repairs_the_same_record_on_all_running_servers(servers, tmp_path):
    fill(servers, 30)
    for sid in servers.ids:
        log = files(servers, sid, "log")[0]
        eventually(lambda: value(29) in log.read_bytes(), "the server has logged all values")
        log.with_name("keepright.meta").unlink()
        with open(log, "r+b") as file:
            file.seek(file.read().index(value(7)))
            file.write(b"?")
    for sid in servers.ids:
        eventually(lambda: value(7) in files(servers, sid, "log")[0].read_bytes(), "it is repaired")
        eventually(Path(servers.home(sid), "version-2/keepright.meta").exists, "the copy is back")
        eventually(
            lambda: servers.metrics(sid)["zk_alarm_corruption"] == "0.0", "the repair has ended"
        )
        assert int(servers.metrics(sid)["zk_scrub_repair_count"]) >= 1
        assert "scrubber found corruption" in servers.log(sid)
    assert tool(servers, "status", servers.hosts)[1].count("repaired files: ") == 3
    assert "which is committed" in tool(servers, "backup", servers.home(1), tmp_path / "copy")[1]
    servers.kill(*servers.ids)
    servers.start_all()
    assert_all_show(servers, 30)


@pytest.mark.settings("scrub.bytesPerSecond=0")
def test_idle_servers_are_not_healthy_without_their_directories(servers):
    servers.wait_serving()
    moves = [(Path(servers.home(it), "version-2"), Path(f"moved-{it}")) for it in servers.ids]
    for folder, elsewhere in moves:
        folder.rename(elsewhere)
    for sid in servers.ids:
        eventually(lambda: "removed or replaced" in disk(servers, sid), "it has an alarm", limit=90)
    assert tool(servers, "status", servers.hosts)[0] == 1
    for folder, elsewhere in moves:
        elsewhere.rename(folder)
    eventually(lambda: tool(servers, "status", servers.hosts)[0] == 0, "all servers are healthy")
    fill(servers, 3)
    assert_all_show(servers, 3)


@pytest.mark.settings("scrub.bytesPerSecond=0")
@pytest.mark.parametrize("is_idle", [False, True], ids=["writing", "idle"])
@pytest.mark.parametrize(
    "command",
    [
        pytest.param("rm {files}/log.* {files}/snap*", id="no-logs"),
        pytest.param("rm {files}/*meta", id="no-metadata"),
        pytest.param("rm {files}/*", id="no-files"),
        pytest.param("truncate -s0 {log}", id="empty-log"),
        pytest.param("cp {copy}/* {files}", id="overwritten"),
        pytest.param("tar -C {copy} -c . | tar -C {files} -x", id="replaced"),
    ],
)
def test_all_servers_rewrite_the_files_that_a_command_has_changed(servers, command, is_idle):
    servers.wait_serving()
    assert_all_show(servers, 0)
    folders = {sid: Path(servers.home(sid), "version-2") for sid in servers.ids}
    for sid, folder in folders.items():
        shutil.copytree(folder, f"copy-{sid}")
    fill(servers, 30)
    for sid, folder in folders.items():
        log = files(servers, sid, "log")[-1]
        line = command.format(files=folder, copy=f"copy-{sid}", log=log)
        subprocess.run(line, shell=True, check=True)

    def is_rewritten(sid):
        return "scrubber repaired corruption" in servers.log(sid)

    if is_idle:
        eventually(lambda: all(map(is_rewritten, servers.ids)), "all servers repair", limit=90)
    else:
        assert_all_show(servers, 30)  # A new session is a write.
    servers.kill(*servers.ids)
    servers.start_all()
    assert_all_show(servers, 30)


def test_a_server_that_stops_without_its_directory_reports_a_failure(servers):
    fill(servers, 3)
    follower = next(it for it in servers.ids if it != servers.wait_serving())
    Path(servers.home(follower), "version-2").rename("moved")
    process = servers.processes.pop(follower)
    process.terminate()
    assert process.wait(LIMIT) != 0
    assert "removed or replaced" in servers.log(follower)


@pytest.mark.settings("snapCount=20")
def test_any_one_corrupt_file_on_one_server(servers):
    fill(servers, 50)
    victim = servers.leader() % 3 + 1
    servers.stop(victim)
    folder = Path(servers.home(victim), "version-2")
    shutil.copytree(folder, "copy")
    for path in sorted(folder.iterdir()):
        print(path.name)
        flip(path, b"value" if b"value" in path.read_bytes() else b"")
        servers.start(victim)
        assert shown(servers, victim) == 50
        servers.kill(victim)
        shutil.rmtree(folder)
        shutil.copytree("copy", folder)


def test_a_lost_block_and_a_lagging_server_wait_for_the_last_copy(servers):
    leader = servers.leader()
    corrupt, behind = (sid for sid in servers.ids if sid != leader)
    assert shown(servers, behind) == 0
    servers.stop(behind)
    fill(servers, 60)
    servers.kill(leader, corrupt)
    log = files(servers, corrupt, "log")[-1]
    log.write_bytes(log.read_bytes().rstrip(b"\0")[:-4096] + bytes(4096))
    servers.start(corrupt)
    servers.start(behind)
    eventually(lambda: f"servers {corrupt} are corrupt" in servers.log(behind), "a diagnosis")
    assert "waits for a copy" in disk(servers, corrupt)
    assert not servers.mode(corrupt) and not servers.mode(behind)
    servers.start(leader)
    assert_all_show(servers, 60)


def test_servers_without_metadata_and_epochs_do_not_start_a_new_ensemble(servers):
    fill(servers, 40)
    assert_all_show(servers, 40)
    servers.stop(*servers.ids)
    for sid in (1, 2):
        log = files(servers, sid, "log")[0]
        log.write_bytes(log.read_bytes().partition(value(25))[0])
        for path in [*log.parent.glob("*meta"), *log.parent.glob("*Epoch")]:
            path.unlink()
    for sid in servers.ids:
        servers.start(sid)
    for sid in (1, 2):
        eventually(lambda: "does not count" in disk(servers, sid), "the disk counts as wiped")
        assert "lost its metadata" in disk(servers, sid)
    assert not any(map(servers.mode, servers.ids))
    servers.stop(*servers.ids)
    config = f"{servers.home(3)}/zoo.cfg"
    assert tool(servers, "restore", "--config", config, "--yes")[0] == 0
    for sid in (1, 2):
        assert tool(servers, "reset-data", servers.home(sid))[0] == 0
    servers.start_all()
    assert_all_show(servers, 40)


@pytest.mark.parametrize("count", [1, 3])
def test_the_operator_accepts_a_reported_loss(keepright, cleanup, count):
    servers = Ensemble(keepright, count)
    cleanup.callback(servers.stop_all)
    # Each member also lacks an earlier record, which it can fetch and must keep.
    earlier = {(sid, sid % 2) for sid in servers.ids if count > 1}
    [lost] = restart_with_corruption(servers, {(sid, 2) for sid in servers.ids} | earlier)
    if count == 1:
        assert servers.processes.pop(1).wait(30) == 1
        assert f"missing: zxid {lost:#x}." in servers.log(1)
    else:
        report = f"no server has an intact copy of zxid {lost:#x}"
        eventually(lambda: report in servers.log(1), "the log has the loss")
        code, output = tool(servers, "status", servers.hosts)
        assert code == 2 and report in output, output
        servers.stop(*servers.ids)
    code, output = tool(servers, "fsck", servers.home(1))
    assert code == 1 and f"missing: zxid {lost:#x}." in output, output
    config = f"{servers.home(1)}/zoo.cfg"
    code, output = tool(servers, "restore", "--config", config, "--yes")
    assert code == 0 and f"lack zxid {lost:#x}." in output, output
    for sid in servers.ids[1:]:
        assert tool(servers, "reset-data", servers.home(sid))[0] == 0
    servers.start_all()
    assert_all_show(servers, 2)


@pytest.mark.namespaces
def test_a_deleted_log_is_rewritten_without_space_for_a_snapshot(keepright):
    servers = Ensemble(keepright, 1, ["admission.diskBytes=0", "scrub.bytesPerSecond=0"])
    folder = Path(servers.home(1), "version-2")
    folder.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32m", "data", folder], check=True)
    with servers.running():
        with connected(servers.hosts) as client:
            for number in range(8):
                client.create(f"/large{number}", os.urandom(500_000))
        # This writes a snapshot, so only the later transactions need a log.
        password = Path(servers.home(1), "keepright.auth")
        assert tool(servers, "purge-history", "--server", servers.hosts, "--auth", password)[0] == 0
        fill(servers, 3)
        ballast = folder / "ballast"
        ballast.write_bytes(bytes(shutil.disk_usage(folder).free - 2_000_000))
        files(servers, 1, "log")[-1].unlink()
        assert_all_show(servers, 3)
        servers.kill(1)
        ballast.unlink()
        servers.start(1)
        assert_all_show(servers, 3)


@pytest.mark.namespaces
@pytest.mark.parametrize("settings", [[], ["snapCount=20", "autopurge.purgeInterval=1"]])
def test_a_server_restarts_after_its_disk_was_full(keepright, settings):
    """The space comes from obsolete files, or from an operator who frees less than one log."""
    servers = Ensemble(keepright, 1, ["admission.diskBytes=0", *settings])
    home = servers.home(1)
    os.makedirs(f"{home}/version-2")
    subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=12m", "data", f"{home}/version-2"], check=True
    )
    ballast = Path(home, "version-2", "ballast")
    ballast.write_bytes(bytes(0 if settings else 500_000))
    servers.start(1)
    with connected(servers.hosts) as client, contextlib.suppress(ConnectionLoss):
        for _ in range(400):
            version = client.set("/", b"x" * 50_000).version
    servers.kill(1)
    assert "No space left" in servers.log(1)
    ballast.unlink()
    with servers.running(), connected(servers.hosts) as client:
        assert client.set("/", b"").version > version
