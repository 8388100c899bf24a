"""Checks that an overloaded machine does not cause an election.

Sixteen clients keep 100 writes each in flight, while busy processes compete with the servers for
every core. No server fails, so the test fails if the epoch changes or a write fails.
"""

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time

from ensemble import PRODUCTION_SETTINGS, Ensemble

# A busy process. It exits when this script does, even if the script is killed.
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
            print(f"minute {reports}: no election, load average {os.getloadavg()[0]:.1f}", flush=True)
        time.sleep(POLL_S)


def soak(ensemble, options, processes):
    ensemble.start_all()
    suspicions_before, expected = suspicions(ensemble), epochs(ensemble)
    for _ in range(options.burners):
        processes.append(subprocess.Popen([sys.executable, "-c", BURNER]))
    command = [ensemble.binary, "bench", ensemble.hosts, "--json", "--clients=16", "--outstanding=100"]
    command.append(f"--seconds={max(1, round(60 * options.minutes))}")
    load = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    processes.append(load)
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
    print(f"followers that left the leader and rejoined it: {suspicions(ensemble) - suspicions_before}")


def main():
    parser = argparse.ArgumentParser(prog="tests/soak/elections.sh", description=__doc__)
    add = parser.add_argument
    add("binary", help="the keepright program (default: the release build)")
    add("--minutes", type=float, default=30, help="the duration (default: 30)")
    add("--burners", type=int, default=2 * os.cpu_count(), help="busy processes (default: 2 per core)")
    options = parser.parse_args()
    if not options.minutes > 0 or options.burners < 0:
        parser.error("--minutes must be positive, and --burners must not be negative")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    ensemble, processes = Ensemble(options.binary, 3, lambda sid: PRODUCTION_SETTINGS), []
    try:
        soak(ensemble, options, processes)
    except (AssertionError, OSError) as error:
        sys.exit(f"FAILED: {error}\nthe servers' logs are in {ensemble.dir}")
    finally:
        for process in processes:
            process.kill()
            process.wait(10)
        ensemble.stop_all()
    shutil.rmtree(ensemble.dir)
    print("PASSED")


main()
