"""Clients that detect a lost write, an expired session, or a lock with two holders."""

import contextlib
import select
import subprocess
import sys
import time
from collections import namedtuple
from pathlib import Path

from hosts import LIMIT_S

from harness import packages
from harness.clients import connected

HERE = Path(__file__).resolve().parent
LIBRARIES = ["kazoo", "curator"]

# The acknowledged writes and lock acquisitions of one client so far, and its longest write since
# the previous report.
Progress = namedtuple("Progress", "writes locks longest_ms")


class Load:
    """Two kazoo sessions and optionally two Curator sessions, which last for the whole test.

    Each session has an ephemeral znode, and two threads. One creates numbered sequential znodes,
    and repeats a write until it is acknowledged. The other takes its library's lock, and increments
    the version of a counter. A client exits if its session expires or if the counter changes under
    it. A further kazoo session only reads.
    """

    def __init__(self, servers, pause_ms=50, curator=False):
        self.servers = servers
        with connected(servers.hosts) as session:
            for library in LIBRARIES:
                session.create(f"/load/{library}-counter", makepath=True)
        java = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=off"]
        commands = [[sys.executable, HERE / "kazoo_load.py"]]
        if curator:
            commands.append([*java, "-cp", packages.zookeeper("3.9"), HERE / "Load.java"])
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        self.log = Path(servers.dir) / "clients.log"
        with self.log.open("w") as log:
            self.programs = [
                subprocess.Popen([*it, servers.hosts, str(pause_ms)], stderr=log, **pipes)
                for it in commands
            ]
        self.wait_for_progress()

    def ask(self, command):
        """Return the progress of each client."""
        progress = {}
        for program in self.programs:
            with contextlib.suppress(BrokenPipeError):
                print(command, file=program.stdin)
            assert select.select([program.stdout], [], [], LIMIT_S)[0], "a client is stuck"
            line = program.stdout.readline()
            assert line.startswith("="), f"a client has failed:\n{self.log.read_text()[-2000:]}"
            for name, *numbers in (field.split(":") for field in line.split()[1:]):
                progress[name] = Progress(*map(int, numbers))
        return progress

    def wait_for_progress(self):
        """Wait until every client has written and held its lock. Return the longest write in ms."""
        before = now = self.ask("report")
        longest, deadline = max(it.longest_ms for it in now.values()), time.monotonic() + LIMIT_S
        while any(min(now[it][i] - before[it][i] for i in (0, 1)) < 3 for it in now):
            assert time.monotonic() < deadline, f"no progress since {before}: {now}"
            time.sleep(0.1)
            now = self.ask("report")
            longest = max(longest, *(it.longest_ms for it in now.values()))
        return longest

    def replace(self, order, kind):
        """Replace these servers, with writes after each. Print the pauses."""
        pauses = []
        for sid in order:
            self.servers.replace(sid, kind)
            if self.servers.serving_kind():
                pauses.append(self.wait_for_progress())
        print(f"{self.servers}: the longest writes of the steps took {pauses} ms")

    def check(self):
        """Stop the clients, and check their results on every server."""
        progress = self.ask("stop")
        self.servers.wait_healthy()
        for sid in self.servers.processes:
            with connected(self.servers.host(sid)) as session:
                session.sync("/")
                assert session.exists("/load/reader"), "the reader has lost its ephemeral"
                for name, done in progress.items():
                    names = session.get_children(f"/load/{name}/writes")
                    lost = set(range(done.writes)) - {int(it.split("-")[0]) for it in names}
                    assert not lost, f"server {sid} lacks the writes {sorted(lost)} of {name}"
                    assert session.exists(f"/load/{name}/alive"), f"{name} has lost its ephemeral"
                for library in LIBRARIES:
                    locks = sum(it.locks for name, it in progress.items() if library in name)
                    version = session.exists(f"/load/{library}-counter").version
                    assert version == locks, f"{locks} holders made {version} increments"
        print(f"all servers have the {sum(it.writes for it in progress.values())} writes")
