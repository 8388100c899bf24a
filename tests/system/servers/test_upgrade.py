"""Performs the book's rolling upgrade, and checks that no acknowledged write is lost."""

import json
import os
import signal
import subprocess
import threading
import time

import pytest
from kazoo.exceptions import KazooException

from harness.clients import close, connect
from harness.process import eventually


class Writer(threading.Thread):
    """Creates znodes until it is stopped, and records the acknowledged ones."""

    def __init__(self, hosts):
        super().__init__(daemon=True)
        self.client = connect(hosts)
        self.client.create("/made")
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


def replace(ensemble, binary, writer):
    """Replace each server, the leader last, so that there is only one election."""
    ensemble.binary = os.path.abspath(binary)
    leader = ensemble.wait_serving()
    for sid in [sid for sid in ensemble.ids if sid != leader] + [leader]:
        ensemble.stop(sid)
        ensemble.start(sid)
        ensemble.wait_serving()
        # Let the clients reconnect and write.
        aim = len(writer.made) + 20
        time.sleep(2)
        eventually(lambda: len(writer.made) >= aim, "the writes resume")


def watch(ensemble, binary, other):
    """Replace all servers twice. Returns the load generator's results and the writer."""
    writer = Writer(ensemble.hosts)
    writer.start()
    # One of the two builds may be too old to have this command.
    load = [
        binary,
        "bench",
        ensemble.hosts,
        "--rate",
        "300",
        "--reads",
        "50",
        "--seconds",
        "600",
        "--json",
    ]
    load = subprocess.Popen(load, stdout=subprocess.PIPE)
    try:
        for successor in (other, binary):
            replace(ensemble, successor, writer)
            print(f"all servers run {successor}")
    finally:
        writer.ends.set()
        load.send_signal(signal.SIGINT)
        received, _ = load.communicate(timeout=60)
    writer.join(60)
    return json.loads(received), writer


@pytest.mark.ci
@pytest.mark.timing
def test_upgrade_and_rollback_under_load(servers, keepright, options):
    metrics, writer = watch(servers, keepright, options.other or keepright)
    missing = set(writer.made) - set(writer.client.get_children("/made"))
    close(writer.client)
    assert not missing, f"acknowledged znodes are missing: {sorted(missing)[:10]}"
    assert len(writer.made) > 100 and metrics["writes"]["count"] > 100, (len(writer.made), metrics)
    assert metrics["rejected"] == 0, metrics
    pause, lost = metrics["longest_pause_ms"], metrics["lost"]
    print(
        f"{len(writer.made)} acknowledged znodes are present; longest client pause: {pause} ms; {lost} requests lost"
    )
