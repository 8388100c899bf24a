"""Checks that an overloaded machine does not cause an election.

Sixteen clients keep 100 writes each in flight, while busy processes compete with the servers for
every core. No server fails, so the test fails if the epoch changes or a write fails.
"""

import json
import os
import re
import subprocess
import sys
import time

from harness.ensemble import PRODUCTION_SETTINGS

# A busy process. It exits when pytest does, even if pytest is killed.
BURNER = f"import os\nwhile os.getppid() == {os.getpid()}: sum(range(1_000_000))"
POLL_S = 2
REPORT_S = 60


def epochs(ensemble):
    """Return each server's current and accepted epoch. `quor` also responds during an election."""
    pattern = re.compile(r"^Epoch: (.*)$", re.M)
    return {sid: pattern.search(ensemble.word(sid, "quor")).group(1) for sid in ensemble.ids}


def suspicions(ensemble):
    """Return how often the servers have started to look for a leader, in total."""
    while True:
        ensemble.wait_serving()
        counts = [ensemble.metrics(sid).get("zk_looking_count") for sid in ensemble.ids]
        if None not in counts:
            return sum(map(int, counts))


def watch_epochs(ensemble, load, expected):
    """Fail as soon as an epoch changes. Return when the load has ended."""
    began, reports = time.monotonic(), 0
    while True:
        has_ended = load.poll() is not None
        ensemble.check_alive()
        found, seconds = epochs(ensemble), time.monotonic() - began
        assert found == expected, f"after {seconds:.0f} s, the epochs are {found}, not {expected}"
        if has_ended:
            return
        if seconds // REPORT_S > reports:
            reports += 1
            print(f"minute {reports}: no election, load average {os.getloadavg()[0]:.1f}")
        time.sleep(POLL_S)


def test_overload_causes_no_election(start_servers, options, spawn):
    ensemble = start_servers(PRODUCTION_SETTINGS)
    suspicions_before, expected = suspicions(ensemble), epochs(ensemble)
    for _ in range(options.burners):
        spawn(sys.executable, "-c", BURNER)
    command = [
        ensemble.binary,
        "bench",
        ensemble.hosts,
        "--json",
        "--clients=16",
        "--outstanding=100",
    ]
    command.append(f"--seconds={max(1, round(60 * (options.minutes or 30)))}")
    load = spawn(*command, stdout=subprocess.PIPE)
    watch_epochs(ensemble, load, expected)
    output = load.stdout.read()
    assert load.returncode == 0, f"some writes failed: {output}"
    results = json.loads(output)
    writes = results["writes"]
    assert writes["count"] > 0, "no write was acknowledged"
    print(
        f"no election in {results['seconds']:,.0f} s with {options.burners} busy processes: "
        f"{writes['per_second']:,.0f} writes/s, longest write {writes['max_ms']:,.0f} ms"
    )
    # A single follower can suspect the leader and then rejoin it, without a new epoch.
    print(
        f"followers that left the leader and rejoined it: {suspicions(ensemble) - suspicions_before}"
    )
