"""Compares a built keepright program with ZooKeeper 3.9.5, and optionally with another build.

The standard output is the Markdown for docs/src/operators/performance.md. All ensembles run side by
side, and each round measures them in another order. A ratio compares results of the same round.
The benchmark needs Linux, root and a C compiler.
"""

import contextlib
import ipaddress
import itertools
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

from benches import counters
from benches.common import UsageError, add_program, find_program, print_header, print_rows, run_load
from harness import ROOT, namespaces, packages
from harness.clients import connected
from harness.ensemble import PRODUCTION_SETTINGS, Ensemble, zookeeper_command
from harness.process import Program, output, run

from . import chart, mostly_idle, paced, sessions
from .delays import FLUSH_MS, LINK_MS, PEER_NETWORK, Delays

ZOOKEEPER = "ZooKeeper"
FLOOR = "floor"
RATES = [10, 200, 500, 1000, 2000, 5000]
LOOPBACK_PARTS = ["idle", "ordinary", "clients", "writes", "applications", "pipelined"]
DELAYED_PARTS = ["zones", "delayed", "sessions"]
PARTS = [*LOOPBACK_PARTS, *DELAYED_PARTS]
PEER_ADDRESSES = ipaddress.ip_network(PEER_NETWORK).hosts()


class System(Ensemble):
    """An ensemble whose servers use an address of their own, so that nftables can count packets."""

    # Each system gets the defaults that suit this machine, unless the user selects the threads.
    THREADS = Ensemble.THREADS if "KEEPRIGHT_CLIENT_THREADS" in os.environ else []

    def __init__(self, name, program, voters, wrapper):
        with contextlib.redirect_stdout(None):
            super().__init__(program, voters, PRODUCTION_SETTINGS)
        self.name = name
        self.wrapper = wrapper
        self.address = next(PEER_ADDRESSES)
        self.table = f"table ip peers{int(self.address)}"
        rules = [f"ip {field} {self.address} counter accept;" for field in ("daddr", "saddr")]
        run("nft", self.table, "{ chain input { type filter hook input priority 0;", *rules, "};}")
        self.start_all()

    def location(self, sid):
        return super().location(sid).replace("127.0.0.1", str(self.address))

    def command(self, config):
        if self.name == ZOOKEEPER:
            return [*self.wrapper, *zookeeper_command("3.9", "-Xmx1g"), config]
        if self.name == FLOOR:
            home = Path(config).parent
            sid = int((home / "myid").read_text())
            arguments = home, sid, self.client_ports[sid], self.address, *self.peer_ports.values()
            return [*self.wrapper, self.binary, *map(str, arguments)]
        return [*self.wrapper, *super().command(config)]

    def hosts_by_role(self, turn):
        """Return connect strings. The followers can differ, so they change places in each turn."""
        leader = self.wait_serving()
        followers = [self.host(sid) for sid in self.ids if sid != leader]
        return {
            "the leader": self.host(leader),
            "a follower": followers[turn % 2],
            "the other follower": followers[1 - turn % 2],
            "all servers": self.hosts,
        }

    def usage(self, since=(0, 0, 0, 0)):
        """Return the elapsed seconds, the CPU seconds, the wake-ups and the packets."""
        packets = sum(map(int, re.findall(r"packets (\d+)", output("nft", "list", self.table))))
        now = time.monotonic(), counters.cpu_seconds(self.pids), counters.wake_ups(self.pids)
        return [new - old for new, old in zip((*now, packets), since)]


class Curator(Program):
    """The program Applications.java, which uses locks and watches."""

    def __init__(self):
        # With only its first compiler, the client reaches its final speed within seconds.
        java = ["java", "-XX:+UseSerialGC", "-Xmn256m", "-XX:TieredStopAtLevel=1"]
        source = Path(__file__).with_name("Applications.java")
        super().__init__([*java, "-cp", packages.zookeeper("3.9"), source])

    def run(self, *words):
        """Run one command, and return its results."""
        result = self.ask(" ".join(map(str, words)), r"^= (.*)\n")[1]
        assert not result.startswith("failed"), f"Curator has {result}"
        return map(float, result.split())


class Comparison:
    """Each part prints one table. A case measures one system once, and returns values by row."""

    def __init__(self, options):
        self.options = options
        self.failures = 0
        self.curves = {}
        self.delays = Delays(tempfile.gettempdir())
        self.programs = {"keepright": options.program}
        if options.zookeeper:
            self.programs[ZOOKEEPER] = "java"
        if options.baseline:
            self.programs["baseline"] = options.baseline
        if options.floor:
            program = self.programs[FLOOR] = Path(tempfile.gettempdir(), FLOOR)
            run("cc", "-O2", "-pthread", "-o", program, Path(__file__).with_name("floor.c"))
        self.systems = []
        self.curator = Curator()

    def run(self, parts, wrapper):
        """Measure the selected `parts` on new ensembles, whose commands start with `wrapper`."""
        if selected := [it for it in parts if it in self.options.only]:
            with self.running(self.programs, 3, wrapper) as self.systems:
                self.warm_up()
                for part in selected:
                    getattr(self, part)()

    @contextlib.contextmanager
    def running(self, names, voters, wrapper=()):
        systems = [System(name, self.programs[name], voters, wrapper) for name in names]
        for system in systems:
            system.wait_serving()
        yield systems
        for system in systems:
            system.kill(*system.processes)

    def warm_up(self):
        """Make Java compile the hot code of the clients and of ZooKeeper."""
        system = next((it for it in self.systems if it.name == ZOOKEEPER), self.systems[0])
        for case in self.application_cases():
            case(system, system.hosts_by_role(0), 1)
        loads = ("set:16x100", "mix:16x100", "set:16x1", "mix:16x1")
        cases = itertools.cycle([*(partial(self.load, it) for it in loads), self.locks])
        deadline = time.monotonic() + self.options.warm_up
        while system.name == ZOOKEEPER and time.monotonic() < deadline:
            next(cases)(system, system.hosts_by_role(0), 2)

    def idle(self):
        self.print_header("An idle ensemble")
        self.measure_idle(self.systems)
        for voters in (5, 7):
            with self.running([it for it in self.programs if it != ZOOKEEPER], voters) as systems:
                self.measure_idle(systems)

    def ordinary(self):
        self.measure_rates("On loopback")

    def zones(self):
        with self.delays.enabled():
            self.measure_rates("In three zones")

    def measure_rates(self, title):
        self.print_header(f"An ordinary load {title.lower()}")
        cases = [partial(self.paced, rate) for rate in RATES]
        self.curves[title] = dict(zip(RATES, self.measure(cases, 2 * self.options.seconds)))
        if not self.failures:
            chart.draw(self.options.chart, self.curves)

    def clients(self):
        def cost(name, load, system, hosts, seconds):
            with load(hosts["all servers"]) as run_for:
                run_for(0.5)
                before = counters.cpu_seconds_without_compilers(system.pids)
                count = run_for(seconds)
                cpu = counters.cpu_seconds_without_compilers(system.pids) - before
            return {f"**{name}**, CPU time, µs": cpu / count * 1e6}

        self.print_header("Clients that rarely write")
        loads = {
            "One of 500 reads/s": mostly_idle.reads,
            "A ping of one of 5,000 sessions": mostly_idle.pings,
            "A session that creates one znode": mostly_idle.short_sessions,
            "An event for one of 1,000 watchers": mostly_idle.events,
        }
        self.measure([partial(cost, *it) for it in loads.items()], self.options.seconds)

    def paced(self, rate, system, hosts, seconds):
        with paced.sessions(hosts["all servers"]) as connections:
            paced.write(connections, rate, 0.3)
            before = counters.cpu_seconds_without_compilers(system.pids)
            latencies = paced.write(connections, rate, seconds)
            cpu = counters.cpu_seconds_without_compilers(system.pids) - before
        median, p99 = paced.percentiles_ms(latencies)
        return {
            f"**{rate:,} writes/s**, CPU time per write, µs": cpu / len(latencies) * 1e6,
            "median latency, ms": median,
            "p99, ms": p99,
        }

    def writes(self):
        self.print_header("Clients that wait for each write")
        self.measure(self.write_cases(self.write_costs), self.options.seconds)
        self.measure([self.write_beside_sessions], self.options.short_seconds)

    def applications(self):
        self.print_header("Locks and watches")
        self.measure(self.application_cases(), self.options.short_seconds)

    def delayed(self):
        self.print_header(f"With {LINK_MS} ms between servers and {FLUSH_MS} ms per flush")
        with self.delays.enabled():
            cases = self.write_cases(self.delayed_write) + self.application_cases()
            self.measure(cases, self.options.short_seconds)

    def sessions(self):
        def median(name, latencies, _system, hosts, seconds):
            result, _ = paced.percentiles_ms(latencies(hosts["a follower"], seconds))
            return {f"**{name} at a follower**, ms": result}

        self.print_header("Syncs and resumed sessions in three zones")
        cases = [
            partial(median, "Concurrent syncs", sessions.concurrent_syncs),
            partial(median, "A resumed session", sessions.resumptions),
        ]
        with self.delays.enabled():
            self.measure(cases, self.options.seconds)

    def pipelined(self):
        """This part is the last on loopback, because its large trees cause background work."""
        self.print_header("Pipelined requests")
        loads = ("get:16x100", "set:16x100", "create:16x100")
        self.measure([partial(self.load, load) for load in loads], self.options.seconds)

    def write_cases(self, one_client):
        cases = [partial(one_client, role) for role in ("the leader", "a follower")]
        return [*cases, partial(self.load, "set:16x1")]

    def application_cases(self):
        pairs = [("the leader", "a follower"), ("a follower", "the other follower")]
        return [self.locks, *(partial(self.watch, *pair) for pair in pairs)]

    def load(self, load, _system, hosts, seconds):
        report = run_load(self.options.program, hosts["all servers"], load, seconds)
        return {f"**`{load}`**, requests/s": report["per_second"], "p99, ms": report["p99_ms"]}

    def write_costs(self, role, system, hosts, seconds, note=""):
        before = system.usage()
        report = run_load(self.options.program, hosts[role], "set:1x1", seconds)
        _, cpu, wake_ups, packets = (used / report["count"] for used in system.usage(before))
        return {
            f"**`set:1x1` at {role}{note}**, requests/s": report["per_second"],
            "p99, ms": report["p99_ms"],
            "CPU time per write, µs": cpu * 1e6,
            "wake-ups per write": wake_ups,
            "packets per write": packets,
        }

    def write_beside_sessions(self, system, hosts, seconds):
        """A follower with clients needs commits sooner than one without."""
        with connected(hosts["a follower"]), connected(hosts["the other follower"]):
            note = ", with an idle session at each follower"
            return self.write_costs("the leader", system, hosts, seconds, note)

    def delayed_write(self, role, system, hosts, seconds):
        report = run_load(self.options.program, hosts[role], "set:1x1", seconds)
        # A write needs at least a round trip to another server, and a flush there.
        assert report["p50_ms"] >= 2 * LINK_MS + FLUSH_MS, f"{system.name} bypasses a delay"
        return {f"**`set:1x1` at {role}**, requests/s": report["per_second"]}

    def locks(self, _system, hosts, seconds):
        (rate,) = self.curator.run("locks", seconds, *hosts["all servers"].split(","))
        return {"**Lock handovers** per second": rate}

    def watch(self, writer, watcher, _system, hosts, seconds):
        median, p99 = self.curator.run("watch", seconds, hosts[writer], hosts[watcher])
        return {f"**Write at {writer} to event at {watcher}**, ms": median, "p99, ms": p99}

    def measure(self, cases, seconds):
        """Print the rows of each case, and return its rounds. After a failure, the others continue."""
        tables = [[{} for _ in range(self.options.rounds)] for _ in cases]
        for case, rounds in zip(cases, tables):
            try:
                # A new load makes Java compile code again, so ZooKeeper gets an uncounted round.
                for system in self.systems:
                    if system.name == ZOOKEEPER:
                        case(system, system.hosts_by_role(0), seconds)
                for turn, results in enumerate(rounds):
                    first = turn % len(self.systems)
                    for system in self.systems[first:] + self.systems[:first]:
                        self.settle()
                        results[system.name] = case(system, system.hosts_by_role(turn), seconds)
            except (AssertionError, subprocess.CalledProcessError) as error:
                print(f"FAILED: {system.name}: {error}", file=sys.stderr)
                self.failures += 1
            else:
                print_rows(self.programs, rounds)
        return tables

    def measure_idle(self, systems):
        """Idle ensembles do not compete for the machine, so a round measures all of them at once."""
        time.sleep(self.options.seconds)
        rounds = [{} for _ in range(self.options.rounds)]
        for results in rounds:
            before = [system.usage() for system in systems]
            time.sleep(self.options.seconds)
            for system, since in zip(systems, before):
                seconds, cpu, _, packets = system.usage(since)
                results[system.name] = {
                    f"**{len(system.ids)} voters**, % of one core": 100 * cpu / seconds,
                    "packets per second": packets / seconds,
                }
        print_rows(self.programs, rounds)

    def settle(self):
        """Wait for up to half a second while an earlier load still causes work."""
        pids = [pid for system in self.systems for pid in system.pids]
        for _ in range(10):
            before = counters.cpu_seconds(pids)
            time.sleep(0.05)
            if counters.cpu_seconds(pids) - before < 0.015:
                return

    def print_header(self, title):
        print(f"\n### {title}")
        print_header(self.programs)


def compare(options):
    comparison = Comparison(options)
    # The wrapper would add its own cost to the results on loopback.
    comparison.run(LOOPBACK_PARTS, [])
    comparison.run(DELAYED_PARTS, comparison.delays.wrapper)
    assert not comparison.failures, f"{comparison.failures} cases have failed"


def add_arguments(add):
    add_program(add)
    add("--baseline", metavar="PROGRAM", help="also measure this keepright program")
    add("--floor", action="store_true", help="also measure servers that only replicate and flush")
    add("--no-zookeeper", dest="zookeeper", action="store_false", help="omit ZooKeeper")
    add("--only", nargs="+", choices=PARTS, default=PARTS, help="print only these tables")
    add("--rounds", type=int, default=5, help="the number of rounds (default: 5)")
    add("--seconds", type=int, default=2, help="the duration of a measurement (default: 2)")
    add("--chart", type=Path, default=ROOT / "target/load.svg", help="default: target/load.svg")
    add("--warm-up", type=int, default=60, help="ZooKeeper's warm-up in seconds (default: 60)")


def main(options):
    if min(options.rounds, options.seconds) < 1:
        raise UsageError("--rounds and --seconds must be at least 1")
    if options.floor and not set(options.only) <= {"ordinary", "zones"}:
        raise UsageError("--floor supports only the ordinary load; add --only ordinary")
    if os.geteuid():
        raise UsageError("the benchmark needs root")
    options.short_seconds = max(1, options.seconds // 2)
    options.baseline = options.baseline and find_program(options.baseline)
    options.program = find_program(options.program)
    # The namespace cannot download anything.
    packages.debian("network")
    packages.zookeeper("3.9")
    packages.python("charts")
    options.chart.parent.mkdir(parents=True, exist_ok=True)
    tempfile.tempdir = tempfile.mkdtemp(prefix="compare-")
    try:
        namespaces.isolated(lambda: compare(options))
    except AssertionError as error:
        sys.exit(f"{error}\nThe servers' logs are in {tempfile.tempdir}.")
    shutil.rmtree(tempfile.tempdir)
