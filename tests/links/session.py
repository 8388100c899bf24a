"""Checks that three servers have a leader in every connectivity graph that allows one.

It prints PASSED, or lists the graphs in which writes paused for more than a second or a server led
without a quorum.
"""

import itertools
import os
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time

from network import Network

IDS = (1, 2, 3)
PORT = 2181
# The longest allowed pause between acknowledged writes, and the measuring window, in seconds.
LIMIT = next((float(word[8:]) for word in sys.argv if word.startswith("--limit=")), 1.0)
WINDOW = LIMIT + 1.5
PAIRS = list(itertools.permutations(IDS, 2))


class Server:
    """A server on its own host, with ZooKeeper's default timeouts. `name` returns a server's host
    name."""

    def __init__(self, sid, binary, network, folder, host=None, name=None):
        host, name = host or sid, name or network.address
        self.sid, self.address = sid, network.address(host)
        home = os.path.join(folder, str(sid))
        os.makedirs(home, exist_ok=True)
        lines = ["tickTime=2000", "initLimit=10", "syncLimit=5", f"dataDir={home}", f"clientPort={PORT}", "admin.enableServer=false"]
        lines += [f"server.{peer}={name(peer)}:2888:3888" for peer in IDS]
        with open(os.path.join(home, "myid"), "w") as file:
            file.write(f"{sid}\n")
        with open(os.path.join(home, "zoo.cfg"), "w") as file:
            file.write("\n".join(lines) + "\n")
        with open(os.path.join(home, "log"), "wb") as log:
            command = [*network.inside(host), binary, "server", "--config", os.path.join(home, "zoo.cfg")]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def field(self, command, name):
        """Return a line of the response to a four-letter command, without its name."""
        try:
            with socket.create_connection((self.address, PORT), timeout=2) as connection:
                connection.sendall(command.encode())
                response = b"".join(iter(lambda: connection.recv(4096), b"")).decode()
        except OSError:
            return None
        return dict(line.split(": ", 1) for line in response.splitlines() if ": " in line).get(name)

    def mode(self):
        return self.field("srvr", "Mode")


class Writer(threading.Thread):
    """A client of one server that writes sequentially and records the time of each
    acknowledgement."""

    def __init__(self, server, size=0):
        super().__init__(daemon=True)
        self.data = bytes(size)
        self.address, self.acknowledged = (server.address, PORT), []

    def run(self):
        while True:
            try:
                self.session()
            except OSError:
                time.sleep(0.01)

    def session(self):
        with socket.create_connection(self.address, timeout=5) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.ask(connection, struct.pack(">iqiqi16s", 0, 0, 10_000, 0, 16, b""))
            for xid in itertools.count(1):
                reply = self.ask(connection, struct.pack(f">iii1si{len(self.data)}si", xid, 5, 1, b"/", len(self.data), self.data, -1))
                if struct.unpack_from(">i", reply, 12)[0] == 0:
                    self.acknowledged.append(time.monotonic())

    @staticmethod
    def ask(connection, request):
        connection.sendall(struct.pack(">i", len(request)) + request)
        (length,) = struct.unpack(">i", receive(connection, 4))
        return receive(connection, length)


def receive(connection, length):
    data = b""
    while len(data) < length:
        part = connection.recv(length - len(data))
        if not part:
            raise OSError("the server has closed the connection")
        data += part
    return data


def wait_until(condition, what, limit=30):
    deadline = time.monotonic() + limit
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"FAILED: timed out after {limit} s waiting until {what}")
        time.sleep(0.05)


def whole(servers, limit=30):
    deadline = time.monotonic() + limit
    while time.monotonic() < deadline:
        modes = sorted(str(server.mode()) for server in servers)
        if modes == ["follower", "follower", "leader"]:
            return next(server.sid for server in servers if server.mode() == "leader")
        time.sleep(0.05)
    sys.exit(f"FAILED: no leader with two followers after {limit} s: {modes}")


def can_be_led(cuts):
    """Return whether two servers can reach each other in both directions, which is a quorum."""
    return any(not {(one, other), (other, one)} & cuts for one, other in itertools.combinations(IDS, 2))


def longest_gap(writers, since):
    """Return the longest pause between acknowledged writes in the window after `since`."""
    time.sleep(max(0, since + WINDOW - time.monotonic()))
    done = [done for writer in writers for done in writer.acknowledged[-20_000:] if since < done < since + WINDOW]
    times = [since, *sorted(done), since + WINDOW]
    return max(after - before for before, after in itertools.pairwise(times))


def main():
    binary, graphs = os.path.abspath(sys.argv[1]), range(64)
    if "--all" not in sys.argv:
        # The graphs include no failure, each server as the only link between the others, and a
        # leader that cannot receive, cannot send, or is isolated.
        graphs = [0, 5, 18, 40, 10, 48, 58, 8, 14, 42, 50, 63]
    wrong, times = [], []
    network = Network(IDS)
    with tempfile.TemporaryDirectory(prefix="keepright-links-") as folder:
        servers = [Server(sid, binary, network, folder) for sid in IDS]
        try:
            whole(servers)
            writers = [Writer(server) for server in servers]
            for writer in writers:
                writer.start()
            for graph in graphs:
                cuts = {pair for location, pair in enumerate(PAIRS) if graph >> location & 1}
                leader = whole(servers)
                network.cut(cuts)
                since = time.monotonic()
                output = f"lost {' '.join(f'{one}>{other}' for one, other in sorted(cuts)) or 'nothing'}, led by {leader}:"
                if can_be_led(cuts):
                    gap = longest_gap(writers, since)
                    times.append(gap)
                    is_right = gap < LIMIT
                    output += f" {gap:.2f} s without a write"
                else:
                    time.sleep(2)
                    leaders = [server.sid for server in servers if server.mode() == "leader"]
                    is_right = not leaders
                    output += f" led by {leaders}" if leaders else " no leader"
                print(("ok: " if is_right else "WRONG: ") + output, flush=True)
                if not is_right:
                    wrong.append(output)
                network.cut(set())
        finally:
            for server in servers:
                server.process.kill()
                server.process.wait()
            network.end()
    times.sort()
    print(f"longest time without a write: median {times[len(times) // 2]:.2f} s, p99 {times[len(times) * 99 // 100]:.2f} s, at most {times[-1]:.2f} s")
    if wrong:
        sys.exit(f"FAILED in {len(wrong)} graphs of {len(graphs)}")
    print(f"PASSED: {len(graphs)} graphs")


if __name__ == "__main__":
    main()
