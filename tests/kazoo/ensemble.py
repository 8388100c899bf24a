"""Real keepright servers on loopback, for tests with kazoo.

The module stops every process that it starts, and every wait has a timeout.
"""

import itertools
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time

# The settings of ZooKeeper's sample configuration. As additional lines, they replace the shorter
# timeouts and the frequent snapshots that the tests use.
PRODUCTION_SETTINGS = ["tickTime=2000", "initLimit=10", "syncLimit=5", "snapCount=100000"]


class Ensemble:
    """Servers 1..count, each a process with a directory of its own."""

    def __init__(self, binary, count=3, lines=lambda sid: []):
        """`lines` returns the additional zoo.cfg lines for a server id."""
        self.binary = os.path.abspath(binary)
        self.lines = lines
        self.dir = tempfile.mkdtemp(prefix="keepright-kazoo-")
        self.ids = range(1, count + 1)
        ports = free_ports(3 * count)
        self.client_ports = dict(zip(self.ids, ports[:count]))
        self.peer_ports = dict(zip(self.ids, ports[count : 2 * count]))
        self.election_ports = dict(zip(self.ids, ports[2 * count :]))
        self.processes = {}
        self.ended = []
        print(f"ensemble of {count} in {self.dir}", flush=True)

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

    def home(self, sid):
        return os.path.join(self.dir, f"server-{sid}")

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
            # A small value makes the servers write and transfer snapshots under load.
            f"snapCount={os.environ.get('KEEPRIGHT_SNAP_COUNT', '2000')}",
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
                self.command(config),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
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

    def word(self, sid, word):
        """Return a server's response to a four-letter command."""
        address = ("127.0.0.1", self.client_ports[sid])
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


# These ports are below the ephemeral range (from 32768 on Linux), so a client socket never takes a
# port that a server is about to use.
PORTS = range(10_000, 32_000)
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
    sys.exit("there are no free ports")
