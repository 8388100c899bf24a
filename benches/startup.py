"""Measures the time from starting three servers until a write has succeeded on each of them.

The same client measures both systems, and each round runs them in turn. ZooKeeper is set up as for
a test: it does not flush its log, and it has no AdminServer. A first round warms the file cache and
is not counted.
"""

import argparse
import json
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from harness import packages
from harness.process import locate

SERVERS = (1, 2, 3)
TARGET_RATIO = 50
TIMEOUT_SECONDS = 120
RETRY_SECONDS = 0.01


def string(data):
    return struct.pack(">i", len(data)) + data


def write(port):
    """Opens a session and creates a sequential znode. Returns whether that succeeded."""
    connect = struct.pack(">iqiq", 0, 0, 30_000, 0) + string(bytes(16))
    acl = struct.pack(">ii", 1, 31) + string(b"world") + string(b"anyone")
    create = struct.pack(">ii", 1, 1) + string(b"/ready-") + string(b"") + acl + struct.pack(">i", 2)
    try:
        with socket.create_connection(("127.0.0.1", port), 10) as stream, stream.makefile("rb") as file:
            for request in (connect, create):
                stream.sendall(string(request))
                response = file.read(*struct.unpack(">i", file.read(4)))
            return struct.unpack_from(">iqi", response)[2] == 0
    except (OSError, struct.error):
        return False


def seconds_until_ready(start, ports):
    for port in ports:
        while not write(port):
            if time.perf_counter() - start > TIMEOUT_SECONDS:
                sys.exit(f"the server on port {port} is not ready after {TIMEOUT_SECONDS} s")
            time.sleep(RETRY_SECONDS)
    return time.perf_counter() - start


def spawn(stack, command, **options):
    """Starts a process that is killed when `stack` closes."""
    process = stack.enter_context(subprocess.Popen(command, **options))
    stack.callback(process.kill)
    return process


def keepright(binary, in_memory):
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        data = "--in-memory" if in_memory else f"--dir={directory}"
        start = time.perf_counter()
        command = [binary, "cluster", "--quiet", "--client-port=0", data]
        line = spawn(stack, command, stdout=subprocess.PIPE).stdout.readline()
        if not line:
            sys.exit("keepright did not start")
        hosts = json.loads(line)["connect_string"].split(",")
        return seconds_until_ready(start, [int(host.split(":")[1]) for host in hosts])


def free_ports(count):
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [listener.getsockname()[1] for listener in listeners]


def zookeeper(classpath):
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        free = iter(free_ports(3 * len(SERVERS)))
        ports = {n: next(free) for n in SERVERS}
        shared = "tickTime=2000\ninitLimit=10\nsyncLimit=5\nforceSync=no\nadmin.enableServer=false\n"
        for n in SERVERS:
            shared += f"server.{n}=127.0.0.1:{next(free)}:{next(free)};127.0.0.1:{ports[n]}\n"
        for n in SERVERS:
            own = Path(directory, str(n))
            own.mkdir()
            (own / "myid").write_text(f"{n}\n")
            (own / "zoo.cfg").write_text(f"{shared}dataDir={own}\n")
        start = time.perf_counter()
        for n in SERVERS:
            main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
            command = ["java", "-Xmx1g", "-cp", classpath, main, f"{directory}/{n}/zoo.cfg"]
            spawn(stack, command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        return seconds_until_ready(start, ports.values())


def summary(values):
    return f"{statistics.median(values):.1f} ({min(values):.1f} to {max(values):.1f})"


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--programs", metavar="DIR", help="the directory of keepright (default: build it)")
    parser.add_argument("--rounds", type=int, default=10)
    options = parser.parse_args()
    binary = locate("keepright", options.programs)
    classpath = packages.zookeeper("3.9")
    if options.rounds < 1:
        parser.error("the number of rounds must be positive")
    reference, subject = "ZooKeeper 3.9.5", "keepright in memory"
    systems = {
        reference: lambda: zookeeper(classpath),
        subject: lambda: keepright(binary, in_memory=True),
        "keepright on disk": lambda: keepright(binary, in_memory=False),
    }
    times = {name: [] for name in systems}
    for number in range(options.rounds + 1):
        order = list(systems)[:: -1 if number % 2 else 1]
        results = {name: 1000 * systems[name]() for name in order}
        described = ", ".join(f"{name} {results[name]:.1f} ms" for name in systems)
        print(f"round {number}: {described}" if number else f"warm-up: {described}", flush=True)
        for name in systems if number else ():
            times[name].append(results[name])

    ratios = {name: [a / b for a, b in zip(times[reference], times[name])] for name in systems}
    print("\n| Median (minimum to maximum) | Time until ready, ms | ZooKeeper's time divided by it |")
    print("| --- | --- | --- |")
    for name in systems:
        print(f"| {name} | {summary(times[name])} | {summary(ratios[name])} |")
    is_met = statistics.median(ratios[subject]) >= TARGET_RATIO
    print(f"\nThe target for {subject} is {TARGET_RATIO}: {'met' if is_met else 'NOT met'}.")
    sys.exit(0 if is_met else 1)


if __name__ == "__main__":
    main()
