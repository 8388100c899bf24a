"""Replaces the `java` command with which the crates `zookeeper` and `zookeeper-async` start
ZooKeeper in their tests. It starts the number of keepright servers in the last argument and prints
their connect string. The input `k` kills one server, and `q` stops all."""

import contextlib
import os
import sys

from harness.ensemble import Ensemble

# The tests expect expired znodes to be deleted soon, so check once per second.
LINES = ["extendedTypesEnabled=true", "znode.container.checkIntervalMs=1000"]

with contextlib.redirect_stdout(sys.stderr):
    servers = Ensemble(os.environ["KEEPRIGHT"], int(sys.argv[-1]), LINES)
try:
    servers.start_all()
    servers.wait_serving()
    print(servers.hosts, flush=True)
    # The test may exit without sending `q`.
    while (output := os.read(0, 1)) not in (b"q", b""):
        if output == b"k":
            servers.kill(next(iter(servers.processes)))
finally:
    servers.stop_all()
