"""Measures the stalls and the memory that heavy clients cause.

A step is the CPU time of the event loop between two polls of its sockets. CPU times remain
meaningful on a busy machine. Each cell shows the median and the range of the rounds. The benchmark
needs a C compiler and dynamically linked programs. At scale 1, it also needs 4 GB of memory and
a limit of 17,000 open files.
"""

import contextlib
import io
import os
import re
import resource
import shutil
import socket
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from types import SimpleNamespace

from benches import counters
from benches.common import (
    UsageError,
    add_program,
    build_library,
    find_program,
    print_header,
    print_rows,
)
from harness.ensemble import PRODUCTION_SETTINGS, Ensemble, free_ports
from harness.process import eventually

from . import swarm, workloads

WORKLOADS = {it.__name__: it for it in workloads.ALL}
LONGEST_STEP = "longest step, apart from one large transaction, ms"
ONE_TRANSACTION = " (one large transaction)"
SETTINGS = [
    *PRODUCTION_SETTINGS,
    f"maxSessionTimeout={swarm.LONG_TIMEOUT_MS}",
    "extendedTypesEnabled=true",
    "4lw.commands.whitelist=*",
]


class Run(Ensemble):
    """The servers of one workload, and its measurements."""

    def __init__(self, program, count, scale, library):
        self.admin_port, self.metrics_port = free_ports(2)
        http = [
            "admin.enableServer=true",
            f"admin.serverPort={self.admin_port}",
            "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
            f"metricsProvider.httpPort={self.metrics_port}",
        ]
        with contextlib.redirect_stdout(io.StringIO()):
            super().__init__(program, count, lambda sid: SETTINGS + (http if sid == 1 else []))
        self.scale, self.library = scale, library
        self.results, self.steps = {}, {}

    def command(self, config):
        file = Path(config).with_name("steps")
        file.write_bytes(bytes(8))
        return ["env", f"LD_PRELOAD={self.library}", f"STEP_FILE={file}", *super().command(config)]

    def scaled(self, count):
        return max(1, round(count * self.scale))

    def connect(self, count):
        return swarm.connect(self.client_ports[1], count)

    def cpu_seconds(self):
        return counters.cpu_seconds(self.pids)

    def memory(self, field):
        """Return a field of /proc/PID/status in bytes, as a sum over the running servers."""
        texts = (Path(f"/proc/{it.pid}/status").read_text() for it in self.processes.values())
        return sum(1024 * int(re.search(rf"{field}:\s+(\d+)", text)[1]) for text in texts)

    def settle(self):
        """Wait for work that continues after the last response, but at most for ten seconds."""
        for _ in range(100):
            before = self.cpu_seconds()
            time.sleep(0.1)
            if self.cpu_seconds() - before < 0.005 * len(self.processes):
                break
        # A response shows that the previous step has ended.
        for sid in self.processes:
            self.word(sid, "isro")

    @contextlib.contextmanager
    def phase(self, name, is_one_transaction=False):
        """Record the longest step of a block. Yield an object that receives its other costs."""
        self.settle()
        files = [Path(self.home(sid), "steps") for sid in self.processes]
        for file, process in zip(files, self.processes.values()):
            with open(file, "r+b") as opened:
                opened.write(bytes(8))
            Path(f"/proc/{process.pid}/clear_refs").write_text("5")  # This resets VmHWM.
        used, seconds, resident = SimpleNamespace(), self.cpu_seconds(), self.memory("VmHWM")
        yield used
        self.settle()
        used.seconds = self.cpu_seconds() - seconds
        used.peak_bytes = max(0, self.memory("VmHWM") - resident)
        step = max(int.from_bytes(file.read_bytes(), sys.byteorder) for file in files)
        assert step, "no step was measured; use a dynamically linked program"
        self.steps[name + ONE_TRANSACTION * is_one_transaction] = step / 1e6

    def reports(self, subject, *names):
        """Measure four-letter commands and HTTP pages."""
        with self.phase(f"reports about {subject}"):
            for name in names:
                if name.startswith("/"):
                    port = self.metrics_port if name == "/metrics" else self.admin_port
                    urllib.request.urlopen(f"http://127.0.0.1:{port}{name}").read()
                else:
                    with socket.create_connection(("127.0.0.1", self.client_ports[1])) as sock:
                        sock.sendall(name.encode())
                        assert sock.makefile("rb").read(), f"no response to {name}"

    def wait_for_zero(self, sid, metric):
        eventually(lambda: self.metrics(sid).get(metric) == "0", metric, swarm.LIMIT_S, 1)

    def perform(self, workload):
        """Run a workload, and return whether it has completed."""
        try:
            self.start_all()
            self.wait_serving()
            workload(self)
            self.check_alive()
        except (AssertionError, EOFError, OSError) as error:
            print(f"FAILED: {workload.__name__} with {self.binary}: {error!r}; see {self.dir}")
            return False
        finally:
            self.kill(*self.processes)
        shutil.rmtree(self.dir)
        return True


def add_arguments(add):
    add_program(add)
    add("--baseline", metavar="PROGRAM", help="also measure this keepright program")
    add("--scale", type=float, default=1, help="multiplies the large sizes")
    add("--rounds", type=int, default=3)
    add("--only", nargs="+", choices=WORKLOADS, default=list(WORKLOADS))


def main(options):
    if options.rounds < 1 or not options.scale > 0:
        raise UsageError("--rounds and --scale must be positive")
    programs = {"keepright": find_program(options.program)}
    if options.baseline:
        programs["baseline"] = find_program(options.baseline)
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit < 16_000 * options.scale + 500:
        raise UsageError(f"only {limit} files may be open; raise `ulimit -Hn`, or lower --scale")
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))

    results, steps = (
        [{name: {} for name in programs} for _ in range(options.rounds)] for _ in range(2)
    )
    failures = 0
    with tempfile.TemporaryDirectory() as scratch:
        library = build_library(Path(__file__).with_name("steps.c"), scratch)
        for index in range(options.rounds):
            for workload in map(WORKLOADS.get, options.only):
                print(f"round {index + 1}: {workload.__name__}", file=sys.stderr)
                for name in sorted(programs, reverse=index % 2 == 1):
                    run = Run(programs[name], workloads.ALL[workload], options.scale, library)
                    failures += not run.perform(workload)
                    results[index][name].update(run.results)
                    steps[index][name].update(run.steps)
            for found, own in zip(results[index].values(), steps[index].values()):
                if bounded := [own[it] for it in own if not it.endswith(ONE_TRANSACTION)]:
                    found[LONGEST_STEP] = max(bounded)
    for title, rounds in ("longest step, ms", steps), (f"at scale {options.scale:g}", results):
        print_header(programs, title)
        print_rows(programs, rounds)
    print(f"\nThe benchmark used {sum(os.times()[:4]) / 60:.1f} CPU minutes.")
    if failures:
        sys.exit(f"{failures} workloads have failed, so the tables lack their later measurements")
