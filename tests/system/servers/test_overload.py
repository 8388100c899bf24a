"""Tests that a client cannot fill the memory or the disks (spec/service/admission.md)."""

import fcntl
import os
import shutil
from pathlib import Path

import pytest
from kazoo.exceptions import QuotaExceededError

from harness.clients import connected
from harness.ensemble import Ensemble
from harness.process import eventually, sh

pytestmark = pytest.mark.ci

MIB = 1 << 20
VALUE = bytes(50_000)


def mount(directory, mebibytes):
    """Give the snapshots or logs in a directory their own volume."""
    os.makedirs(f"{directory}/version-2")
    sh(f"mount -t tmpfs -o size={mebibytes}m volume {directory}/version-2")


def is_admitted(write, path):
    try:
        write(path, VALUE)
    except QuotaExceededError:
        return False
    return True


def overwrite(client, count):
    """Grow only the log. A write may be rejected while a snapshot lags behind."""
    for _ in range(count):
        eventually(lambda: is_admitted(client.set, "/leak"), "an overwrite is admitted")


def has_alarm(servers, kind):
    return f"Alarm {kind}:" in servers.word(1, "quor")


def fill_restart_and_clean_up(servers, alarm, overwrites):
    """Run a client with a leak against servers of which a quorum holds 2 MiB."""
    with servers.running():
        with connected(servers.hosts) as client:
            client.create("/leak", VALUE)
            created = sum(is_admitted(client.create, f"/leak/{number}") for number in range(60))
            assert 30 <= created <= 40
            overwrite(client, overwrites)
        eventually(lambda: has_alarm(servers, alarm), "the alarm is raised")
        servers.check_alive()
        servers.kill(*servers.ids)
        servers.start_all()
        servers.wait_serving()
        with connected(servers.hosts) as client:
            assert len(client.get_children("/leak")) == created
            with pytest.raises(QuotaExceededError):
                client.create("/more", VALUE * 12)
            client.delete("/leak", recursive=True)
            client.create("/more", VALUE * 12)
        eventually(lambda: not has_alarm(servers, alarm), "the alarm is cleared")


def test_a_runaway_client_does_not_exhaust_the_memory(keepright):
    limits = {1: 8 * MIB, 2: 8 * MIB, 3: 0}
    servers = Ensemble(keepright, lines=lambda sid: [f"admission.memoryBytes={limits[sid]}"])
    fill_restart_and_clean_up(servers, "memory", overwrites=10)


@pytest.mark.namespaces
def test_a_runaway_client_does_not_fill_the_disks(keepright):
    # Server 2 has a volume for its log, and server 3 would keep far more files than fit.
    lines = {1: [], 3: ["autopurge.purgeInterval=1", "autopurge.snapRetainCount=100"]}
    servers = Ensemble(keepright, lines=lambda sid: lines[sid])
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
