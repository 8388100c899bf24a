"""Makes the leader of three servers fail repeatedly while clients write, and reports what the
clients of the surviving servers observed.

The exit status is 1 if an acknowledged write is lost, duplicated or reordered, or if a client of a
surviving keepright server loses its connection. Latencies do not affect the exit status.
"""

import base64
import contextlib
import hashlib
import itertools
import random
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter, namedtuple
from pathlib import Path

from benches.common import UsageError, add_program, find_program
from harness import packages
from harness.clients import connected
from harness.ensemble import PRODUCTION_SETTINGS, Ensemble, ZooKeeper
from harness.process import LIMIT, Program, eventually

from . import report

HERE = Path(__file__).resolve().parent
FAULTS = ["kill", "hang", "term", "move"]
# The clients write for at least this long before and after a fault.
MARGIN_S = 0.4
# The first round compiles the hot code of the Java processes, and is not measured.
WARM_UP_S = 5
SUPERUSER = "super:failover"
SETTINGS = [
    *PRODUCTION_SETTINGS,
    "4lw.commands.whitelist=*",
    "DigestAuthenticationProvider.superDigest=super:"
    + base64.b64encode(hashlib.sha1(SUPERUSER.encode()).digest()).decode(),
]

# The result of one client in one round. It made the writes 0 to `writes` - 1. `failed` has the
# number of a write once for each attempt that ended with ConnectionLoss.
Result = namedtuple("Result", "writes longest_ms suspended failed")


class Client:
    """One session of a library, which starts each round on the server `home`.

    The session lives in `program`, which runs Writers.java or writers.py. Both read these commands,
    and print each response on a line that starts with `= `:

    open NAME HOSTS     Replaces the session, and prints the new id. It tries the first host first.
    start NAME PARENT   Starts to create the sequential znodes PARENT/0-, PARENT/1- and so on.
    stop NAME           Stops after the current write. It does not wait.
    result NAME         Waits until the client has stopped, and prints the fields of `Result`.
    """

    def __init__(self, program, library, home):
        self.program, self.library, self.home = program, library, home
        self.name = f"{library}-{home}"
        self.parent = f"/{self.name}"
        self.session = None

    def ask(self, line):
        return self.program.ask(line, r"^= (.*)\n").group(1).split()

    def return_home(self, servers):
        """Open a new session if a failure has moved the client to another server."""
        if self.session in servers.connections(self.home):
            return
        order = sorted(servers.ids, key=lambda sid: (sid != self.home, random.random()))
        (session,) = self.ask(f"open {self.name} {','.join(map(servers.host, order))}")
        self.session = int(session) % (1 << 64)
        assert servers.server_of(self.session) == self.home, f"{self.name} is on another server"

    def start(self):
        self.program.send_line(f"start {self.name} {self.parent}")

    def stop(self):
        self.program.send_line(f"stop {self.name}")

    def result(self):
        writes, longest_us, suspended, *failed = map(int, self.ask(f"result {self.name}"))
        return Result(writes, longest_us / 1000, suspended, failed)


def check_history(names, result, where):
    """Check that sequential znodes contain each acknowledged write once, and in order.

    An attempt that ended with ConnectionLoss may also have been applied, so it permits one copy.
    """
    pairs = [tuple(map(int, name.split("-"))) for name in names]
    numbers = [number for number, _ in sorted(pairs, key=lambda pair: pair[1])]
    applied, acknowledged = Counter(numbers), Counter(range(result.writes))
    lost = acknowledged - applied
    duplicated = applied - acknowledged - Counter(result.failed)
    assert acknowledged, f"{where}: no write was acknowledged"
    assert not lost, f"{where}: acknowledged writes are lost: {sorted(lost)}"
    assert not duplicated, f"{where}: writes are duplicated: {sorted(duplicated)}"
    assert numbers == sorted(numbers), f"{where}: writes are out of order"


def check_and_delete(servers, results):
    """Check each client's znodes on every server, and then delete them to keep the tree small."""
    for sid in servers.ids:
        with connected(servers.host(sid)) as session:
            session.sync("/")
            for client, result in results.items():
                names = session.get_children(client.parent)
                check_history(names, result, f"{client.name}, read on server {sid}")
                if sid == servers.ids[-1]:
                    transaction = session.transaction()
                    for name in names:
                        transaction.delete(f"{client.parent}/{name}")
                    assert all(deleted is True for deleted in transaction.commit())


def inject(servers, fault, leader):
    if fault == "kill":
        servers.kill(leader)
    elif fault == "hang":
        servers.processes[leader].send_signal(signal.SIGSTOP)
    elif fault == "term":
        servers.processes[leader].terminate()
        servers.processes.pop(leader).wait(LIMIT)
    elif fault == "move":
        command = [servers.binary, "move-leader", servers.hosts, "--auth", "-"]
        done = subprocess.run(
            command, input=f"digest {SUPERUSER}\n", capture_output=True, text=True
        )
        assert done.returncode == 0, f"move-leader failed: {done.stderr}"


def run_round(servers, clients, fault, before_s=MARGIN_S):
    """Inject one fault under load, repair it, and return the record that report.py describes."""
    leader = servers.wait_serving()
    for client in clients:
        client.return_home(servers)
    survivors = [one for one in clients if one.home != leader or fault in ("none", "move")]
    began = time.monotonic()
    for client in clients:
        client.start()
    # The random part keeps the fault from always occurring at the same phase of a timer.
    time.sleep(before_s + random.uniform(0, 0.2))
    inject(servers, fault, leader)
    time.sleep(MARGIN_S)
    for client in clients:
        client.stop()
    seconds = time.monotonic() - began
    if fault != "none":
        others = [sid for sid in servers.ids if sid != leader]
        eventually(lambda: "leader" in map(servers.mode, others), "a new leader", LIMIT, 0.2)
    if fault == "hang":
        # A client that reconnects to the stopped server would otherwise wait for another timeout.
        # That would double ZooKeeper's latency, although its ensemble has recovered.
        time.sleep(1)
        servers.processes[leader].send_signal(signal.SIGCONT)
    # A restart needs processor time, so it must not overlap with the measured writes.
    for client in survivors:
        client.result()
    servers.start_all()
    servers.wait_serving()
    # These results include the events that the return of the failed server has caused.
    results = {client: client.result() for client in clients}
    check_and_delete(servers, results)
    return {
        "fault": fault,
        "seconds": seconds,
        "writes": sum(result.writes for result in results.values()),
        "survivors": [
            {
                "library": client.library,
                "longest_ms": results[client].longest_ms,
                "connection_loss": len(results[client].failed),
                "suspended": results[client].suspended,
            }
            for client in survivors
        ],
    }


def schedule(system, options):
    """Yield the faults. A round without a fault precedes each cycle, to show the noise."""
    for number, fault in zip(range(options.failures), itertools.cycle(options.faults)):
        if number % len(options.faults) == 0:
            yield "none"
        yield report.zookeeper_fault(fault) if system == "zookeeper" else fault


def measure(system, options):
    """Run all rounds against one ensemble, and return their records."""
    kind = ZooKeeper if system == "zookeeper" else Ensemble
    servers = kind(options.program, 3, SETTINGS)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(lambda: servers.kill(*servers.processes))
        servers.start_all()
        # A young generation of this size makes garbage collections rare and short.
        java = ["java", "-XX:+UseSerialGC", "-Xmn256m", "-XX:TieredStopAtLevel=1"]
        java += ["-cp", packages.zookeeper("3.9"), HERE / "Writers.java"]
        jvm = Program([*java, str(options.pause_ms)])
        cleanup.callback(jvm.end)
        python = Program([sys.executable, HERE / "writers.py", str(options.pause_ms)])
        cleanup.callback(python.end)
        programs = {"java": jvm, "curator": jvm, "kazoo": python}
        clients = [Client(programs[name], name, sid) for name in programs for sid in servers.ids]
        with connected(servers.host(servers.wait_serving())) as session:
            for client in clients:
                session.create(client.parent)
        run_round(servers, clients, "none", WARM_UP_S)
        rounds = []
        for fault in schedule(system, options):
            rounds.append(run_round(servers, clients, fault))
            print(f"{system}: {report.describe(rounds[-1])}", flush=True)
    shutil.rmtree(servers.dir)
    return rounds


def add_arguments(add):
    add_program(add)
    add("--failures", type=int, default=50, help="the leader failures per system (default: 50)")
    add("--faults", nargs="+", choices=FAULTS, default=FAULTS, help="the faults, used in turn")
    add("--only", choices=report.SYSTEMS, help="measure one system instead of both")
    add("--pause-ms", type=int, default=5, help="a client's pause after each write (default: 5)")


def main(options):
    if options.failures < 1 or not 1 <= options.pause_ms <= 100:
        raise UsageError("--failures must be at least 1, and --pause-ms must be between 1 and 100")
    options.program = find_program(options.program)
    systems = [options.only] if options.only else report.SYSTEMS
    results = {system: measure(system, options) for system in systems}
    print()
    report.print_report(results)
