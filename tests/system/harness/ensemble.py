"""Ensembles of real servers on loopback."""

import contextlib
import itertools
import os
import re
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from harness import packages

# The settings of ZooKeeper's sample configuration. As additional lines, they replace the shorter
# timeouts and the frequent snapshots that the tests use.
PRODUCTION_SETTINGS = ["tickTime=2000", "initLimit=10", "syncLimit=5", "snapCount=100000"]
# A production machine has threads for its clients, but the default on two cores is 0.
CLIENT_THREADS = "clientThreads=" + os.environ.get("KEEPRIGHT_CLIENT_THREADS", "2")

# The setting for the superuser `super:test`.
SUPERUSER = "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU="


class Ensemble:
    """Servers 1..count, each a process with a directory of its own."""

    CLEAN_EXITS = {0}
    THREADS = [CLIENT_THREADS]

    def __init__(self, binary, count=3, lines=()):
        """`lines` has additional lines for zoo.cfg, or returns them for a server id."""
        self.binary = os.path.abspath(binary)
        self.lines = lines if callable(lines) else lambda sid: lines
        self.dir = tempfile.mkdtemp(prefix="ensemble-")
        self.ids = range(1, count + 1)
        ports = free_ports(3 * count)
        self.client_ports = dict(zip(self.ids, ports[:count]))
        self.peer_ports = dict(zip(self.ids, ports[count : 2 * count]))
        self.election_ports = dict(zip(self.ids, ports[2 * count :]))
        self.processes = {}
        # A small value makes the servers write and transfer snapshots under load.
        self.snap_count = os.environ.get("KEEPRIGHT_SNAP_COUNT", "2000")
        print(f"ensemble of {count} in {self.dir}")

    @contextlib.contextmanager
    def running(self):
        """Run all servers during a block. They must not exit early, and must stop cleanly."""
        try:
            self.start_all()
            self.wait_serving()
            yield self
            self.check_alive()
        finally:
            codes = self.stop_all()
        assert set(codes) <= self.CLEAN_EXITS, f"servers did not stop cleanly: {codes}"

    def line(self, sid):
        """Return the `server.N` line of a server, including its client port."""
        return f"{self.location(sid)};127.0.0.1:{self.client_ports[sid]}"

    def location(self, sid):
        return f"127.0.0.1:{self.peer_ports[sid]}:{self.election_ports[sid]}"

    def host(self, sid):
        return f"127.0.0.1:{self.client_ports[sid]}"

    @property
    def hosts(self):
        return ",".join(self.host(sid) for sid in self.ids)

    @property
    def pids(self):
        return [process.pid for process in self.processes.values()]

    def home(self, sid):
        return os.path.join(self.dir, f"server-{sid}")

    def stored_bytes(self, sid):
        """Return the space that a server's data takes. It may delete files meanwhile."""
        total = 0
        for file in Path(self.home(sid), "version-2").iterdir():
            with contextlib.suppress(FileNotFoundError):
                total += file.stat().st_blocks * 512
        return total

    def command(self, config):
        """Return the command that starts a server with this configuration file."""
        return [self.binary, "server", "--config", config]

    def start(self, sid):
        home = self.home(sid)
        os.makedirs(home, exist_ok=True)
        with open(os.path.join(home, "myid"), "w") as file:
            file.write(f"{sid}\n")
        lines = [
            "tickTime=1000",
            "initLimit=10",
            "syncLimit=5",
            "maxClientCnxns=0",
            *self.THREADS,
            *([f"snapCount={self.snap_count}"] if self.snap_count else []),
            f"dataDir={home}",
            f"clientPort={self.client_ports[sid]}",
            "admin.enableServer=false",
            "clientPortAddress=127.0.0.1",
        ]
        for peer in self.ids:
            lines.append(f"server.{peer}={self.location(peer)}")
        lines += self.lines(sid)
        config = os.path.join(home, "zoo.cfg")
        with open(config, "w") as file:
            file.write("\n".join(lines) + "\n")
        with open(os.path.join(home, "log"), "ab") as log:
            self.processes[sid] = subprocess.Popen(
                self.command(config), stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def start_all(self):
        for sid in self.ids:
            if sid not in self.processes:
                self.start(sid)

    def kill(self, *sids):
        """Send SIGKILL to these servers at the same time."""
        processes = [self.processes.pop(sid) for sid in sids]
        for process in processes:
            process.send_signal(signal.SIGKILL)
        for process in processes:
            process.wait(10)

    def stop(self, *sids):
        """Send SIGTERM to these servers in turn. They must stop cleanly."""
        for sid in sids:
            self.processes[sid].terminate()
            assert self.processes[sid].wait(15) in self.CLEAN_EXITS, (
                f"server {sid} did not stop cleanly"
            )
            del self.processes[sid]

    def stop_all(self):
        """Send SIGTERM to all running servers, and return their exit codes."""
        for process in self.processes.values():
            process.send_signal(signal.SIGTERM)
        codes = []
        for process in self.processes.values():
            try:
                codes.append(process.wait(10))
            except subprocess.TimeoutExpired:
                process.kill()
                codes.append(process.wait(10))
        self.processes.clear()
        return codes

    def check_alive(self):
        """Fail if a server has exited unexpectedly."""
        for sid, process in self.processes.items():
            if process.poll() is not None:
                with open(os.path.join(self.home(sid), "log"), errors="replace") as log:
                    tail = "".join(log.readlines()[-10:])
                raise AssertionError(f"server {sid} has ended ({process.returncode}):\n{tail}")

    def log(self, sid):
        return Path(self.home(sid), "log").read_text(errors="replace")

    def digests(self):
        """Return the distinct digests of the servers' trees, each with its zxid."""
        lines = [line for sid in self.ids for line in self.word(sid, "quor").splitlines()]
        return {line for line in lines if line.startswith("Digest: ")}

    def word(self, sid, word):
        """Return a server's response to a four-letter command."""
        address = tuple(self.host(sid).rsplit(":", 1))
        with socket.create_connection(address, timeout=20) as connection:
            connection.sendall(word.encode())
            response = b""
            while data := connection.recv(65536):
                response += data
        return response.decode()

    def metrics(self, sid):
        """Return the values that `mntr` reports, by name. A server without a leader has none."""
        lines = [line.split("\t") for line in self.word(sid, "mntr").splitlines()]
        return {line[0]: line[1] for line in lines if len(line) == 2}

    def mode(self, sid):
        """Return the mode that `srvr` reports, or None if the server does not serve clients."""
        try:
            response = self.word(sid, "srvr")
        except OSError:
            return None
        for line in response.splitlines():
            if line.startswith("Mode: "):
                return line[len("Mode: ") :]
        return None

    def leader(self):
        for sid in self.processes:
            if self.mode(sid) == "leader":
                return sid
        return None

    def wait_serving(self, limit=60):
        """Wait until every running server serves clients, and return the leader."""
        deadline = time.monotonic() + limit
        modes = {}
        while time.monotonic() < deadline:
            self.check_alive()
            modes = {sid: self.mode(sid) for sid in self.processes}
            leaders = [sid for sid, mode in modes.items() if mode in ("leader", "standalone")]
            if None not in modes.values() and len(leaders) == 1:
                return leaders[0]
            time.sleep(0.1)
        raise AssertionError(f"not serving after {limit} s: {modes}; logs are in {self.dir}")

    def connections(self, sid):
        """Return the client address of each session that is connected to a server."""
        found = re.findall(r"/(\S+)\[.*sid=0x([0-9a-f]+),", self.word(sid, "cons"))
        return {int(session, 16): address for address, session in found}

    def connection_of(self, session):
        """Return the server and the client address of a session. A reconnect changes the result."""
        sid = self.server_of(session)
        return sid, self.connections(sid).get(session % (1 << 64))

    def server_of(self, session):
        """Return the server to which the client with this session id is connected."""
        for sid in self.processes:
            if session % (1 << 64) in self.connections(sid):
                return sid
        raise AssertionError(f"no server has the session 0x{session:x}")

    def kill_server_of(self, session):
        sid = self.server_of(session)
        print(
            f"    server {sid} ({self.mode(sid)}), which has the session 0x{session:x}, is killed"
        )
        self.kill(sid)
        return sid

    def kill_leader(self):
        """Kill the leader, after restarting any killed servers so that a quorum remains."""
        self.start_all()
        sid = self.wait_serving()
        print(f"    server {sid}, which leads, is killed")
        self.kill(sid)
        return sid


class ZooKeeper(Ensemble):
    """An ensemble of Apache ZooKeeper servers."""

    VERSION = "3.9"
    CLEAN_EXITS = {0, 128 + signal.SIGTERM}

    def command(self, config):
        return [*zookeeper_command(self.VERSION, "-Xmx1g"), config]


def zookeeper_command(version, *java_options):
    """Return the command that starts ZooKeeper, without the path of its configuration."""
    main = packages.zookeeper_class(version, "server.quorum.QuorumPeerMain")
    return ["java", *java_options, "-cp", packages.zookeeper(version), main]


# These ports are below the ephemeral range (from 32768 on Linux), so a client socket never takes a
# port that a server is about to use.
# Each process of a parallel run has its own share.
WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
PORTS = range(10_000 + WORKER, 32_000, int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", 1)))
numbers = itertools.count(os.getpid() * 61)


def free_ports(count):
    """Return ports that are currently free for TCP and UDP. Each call returns different ports."""
    ports = []
    for number in itertools.islice(numbers, len(PORTS)):
        if len(ports) == count:
            return ports
        port = PORTS[number % len(PORTS)]
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as tcp:
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
                tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                try:
                    tcp.bind(("127.0.0.1", port))
                    udp.bind(("127.0.0.1", port))
                except OSError:
                    continue
        ports.append(port)
    raise RuntimeError("there are no free ports")
