#!/bin/sh
# PySyncObj 0.3.17 (Python): one member with a fast clock makes the locks of all other members
# expire.
#
# Each member periodically renews its locks with its own wall-clock time, and every replica uses
# that time to expire all locks. If one clock is ahead by more than `autoUnlockTime`, `tryAcquire`
# succeeds for every caller. The script runs three processes.
#
# Workaround: Keep `autoUnlockTime` well above the possible clock skew, and call `isAcquired` before
# each step.
#
# Requires Python with venv and pip. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check pysyncobj==0.3.17
cat > "$dir/member.py" <<'PYTHON'
"""A member that tries to acquire the lock for each input line. Its arguments are its name, its
clock offset in seconds, its own address and the other members' addresses."""
import sys
import time

name, ahead, own, *others = sys.argv[1:]
right = time.time
time.time = lambda: right() + float(ahead)

from pysyncobj import SyncObj  # noqa: E402 (must follow the clock change)
from pysyncobj.batteries import ReplLockManager  # noqa: E402

locks = ReplLockManager(autoUnlockTime=10, selfID=name)
SyncObj(own, others, consumers=[locks]).waitReady()
print("ready", flush=True)
for _ in sys.stdin:
    print(locks.tryAcquire("lock", sync=True, timeout=30), flush=True)
PYTHON
cat > "$dir/finding.py" <<'PYTHON'
import signal
import socket
import subprocess
import sys
import time

signal.signal(signal.SIGTERM, lambda *_: sys.exit("it took too long"))


def who_gets_the_lock(ahead):
    """Return whether the first and the second member each acquire the same lock, if the third
    member's clock is `ahead` seconds fast."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    addresses = ["127.0.0.1:%d" % one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    members = []
    try:
        for number, own in enumerate(addresses):
            others = [address for address in addresses if address != own]
            command = [sys.executable, sys.argv[1], str(number), str(ahead if number == 2 else 0), own, *others]
            members.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        for member in members:
            assert member.stdout.readline() == "ready\n"
        told = []
        for member in members[:2]:
            print("?", file=member.stdin, flush=True)
            told.append(member.stdout.readline().strip())
            time.sleep(5)  # Wait for half of autoUnlockTime.
        return told
    finally:
        for member in members:
            member.kill()
            member.wait()


found = {ahead: who_gets_the_lock(ahead) for ahead in (0, 15)}
for ahead, told in found.items():
    print(f"clock of the third member ahead by {ahead} s: the first gets the lock: {told[0]}, the second, 5 s later: {told[1]}")
assert found == {0: ["True", "False"], 15: ["True", "True"]}, "PySyncObj behaves differently now"
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py" "$dir/member.py"
