"""Compares the time to undo the deletion of a subtree with the time that its creation took.

Three servers run with the default retention. One client creates the subtree with pipelined
requests, which are encoded in advance. The undo is the whole command, including its search of the
history. Each round uses another subtree, and checks the result with `diff`.
"""

import argparse
import shutil
import statistics
import sys
import time

from stalls import swarm

from harness.benchmarks import cell
from harness.ensemble import SUPERUSER, Ensemble, free_ports
from harness.process import locate, output

TARGET_RATIO = 3
FANOUT = 1000
DATA = bytes(100)
AUTH = "digest super:test"


def creates(root, count):
    yield swarm.create(root)
    for number in range(count - 1):
        parent, child = divmod(number, FANOUT)
        yield swarm.create(f"{root}/{parent}" + (f"/znode-{child}" if child else ""), DATA)


def measure(servers, sock, root, options):
    """Return the seconds for the creation and for the undo."""
    host = servers.host(1)

    def shell(*command):
        return output(servers.binary, "shell", "--auth", "-", host, *command, input=AUTH)

    requests = list(creates(root, options.deleted))
    start = time.monotonic()
    swarm.pipeline(sock, requests, options.outstanding)
    creation = time.monotonic() - start
    good = servers.word(1, "srvr").split("Zxid: ")[1].split()[0]
    shell("deleteall", root)

    start = time.monotonic()
    arguments = ["--to", good, "--yes", "--server", host, "--auth", "-"]
    output(servers.binary, "undo", root, *arguments, input=AUTH)
    undo = time.monotonic() - start
    for line in shell("diff", "--from", good, root).splitlines():
        assert line.endswith("(sequence)"), f"the undo has left a difference: {line}"
    shell("deleteall", root)
    print(f"created in {creation:.2f} s, undone in {undo:.2f} s", flush=True)
    return creation, undo


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", nargs="?", help="keepright (default: a release build)")
    parser.add_argument("--znodes", type=int, default=1_000_000, help="the size of the tree")
    parser.add_argument("--deleted", type=int, default=100_000, help="the size of the subtree")
    parser.add_argument("--outstanding", type=int, default=400, help="the creates in flight")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()

    ports = free_ports(3)
    lines = [SUPERUSER, "admin.enableServer=true", f"maxSessionTimeout={swarm.LONG_TIMEOUT_MS}"]
    program = options.program or locate("keepright")
    servers = Ensemble(program, 3, lambda sid: [*lines, f"admin.serverPort={ports[sid - 1]}"])
    servers.snap_count = None
    with servers.running():
        [sock] = swarm.connect(servers.client_ports[1], 1)
        swarm.pipeline(sock, creates("/other", options.znodes - options.deleted))
        rounds = [measure(servers, sock, f"/app-{it}", options) for it in range(options.rounds)]
    shutil.rmtree(servers.dir)
    ratios = [undo / creation for creation, undo in rounds]
    print(f"undo relative to creation: {cell(ratios)}; the target is at most {TARGET_RATIO}")
    return statistics.median(ratios) > TARGET_RATIO


if __name__ == "__main__":
    sys.exit(main())
