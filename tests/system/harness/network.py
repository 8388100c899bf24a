"""A test network: one namespace per server, and a router that can drop traffic in either direction.

Use this module only in tests with the marker `namespaces`. The router is the namespace of the test,
and all processes and threads end with it.
"""

import itertools
import os
import socket
import struct
import subprocess
import threading
import time

from harness.ensemble import CLIENT_THREADS
from harness.process import run, sh

IDS = (1, 2, 3)
PORT = 2181


def new_namespace():
    """Start a process that keeps a new network namespace alive, and wait until it has entered it.

    A device that is given to the process any earlier ends up in the router's namespace.
    """
    holder = subprocess.Popen(
        ["unshare", "--net", "sh", "-c", "echo; exec sleep 86400"], stdout=subprocess.PIPE
    )
    if not holder.stdout.readline():
        raise RuntimeError("could not create a network namespace")
    return holder


class Network:
    def __init__(self, ids):
        with open("/proc/sys/net/ipv4/ip_forward", "w") as file:
            file.write("1")
        self.holders = {sid: new_namespace() for sid in ids}
        self.cuts = set()
        for sid, holder in self.holders.items():
            self.join(sid, holder.pid)

    def join(self, sid, pid):
        run(
            "ip",
            "link",
            "add",
            f"to{sid}",
            "type",
            "veth",
            "peer",
            "name",
            "eth0",
            "netns",
            str(pid),
        )
        run("ip", "addr", "add", f"10.77.{sid}.254/24", "dev", f"to{sid}")
        run("ip", "link", "set", f"to{sid}", "up")
        for words in (
            ["link", "set", "lo", "up"],
            ["addr", "add", f"{self.address(sid)}/24", "dev", "eth0"],
            ["link", "set", "eth0", "up"],
            ["route", "add", "default", "via", f"10.77.{sid}.254"],
        ):
            run(*self.inside(sid), "ip", *words)

    def address(self, sid):
        return f"10.77.{sid}.1"

    def inside(self, sid):
        """Return the command prefix that runs a program on a server's host."""
        return ["nsenter", "--net", f"--target={self.holders[sid].pid}"]

    def cut(self, cuts):
        """Drop the traffic for exactly these (sender, receiver) pairs."""

        def rule(verb, pair):
            source, target = (self.address(sid) for sid in pair)
            return f"rule {verb} from {source} to {target} blackhole\n"

        lines = [rule("del", pair) for pair in self.cuts - cuts] + [
            rule("add", pair) for pair in cuts - self.cuts
        ]
        self.cuts = set(cuts)
        run("ip", "-batch", "-", input="".join(lines))


class Server:
    """A server on its own host, with ZooKeeper's default timeouts. `name` returns a server's host
    name."""

    def __init__(self, sid, binary, network, folder, host=None, name=None):
        host, name = host or sid, name or network.address
        self.sid, self.address = sid, network.address(host)
        home = os.path.join(folder, str(sid))
        os.makedirs(home, exist_ok=True)
        lines = [
            "tickTime=2000",
            "initLimit=10",
            "syncLimit=5",
            CLIENT_THREADS,
            f"dataDir={home}",
            f"clientPort={PORT}",
            "admin.enableServer=false",
        ]
        lines += [f"server.{peer}={name(peer)}:2888:3888" for peer in IDS]
        with open(os.path.join(home, "myid"), "w") as file:
            file.write(f"{sid}\n")
        with open(os.path.join(home, "zoo.cfg"), "w") as file:
            file.write("\n".join(lines) + "\n")
        with open(os.path.join(home, "log"), "wb") as log:
            command = [
                *network.inside(host),
                binary,
                "server",
                "--config",
                os.path.join(home, "zoo.cfg"),
            ]
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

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
                reply = self.ask(
                    connection,
                    struct.pack(
                        f">iii1si{len(self.data)}si", xid, 5, 1, b"/", len(self.data), self.data, -1
                    ),
                )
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


def whole(servers, limit=30):
    """Wait for a leader with two followers, and return its id."""
    deadline = time.monotonic() + limit
    while time.monotonic() < deadline:
        modes = sorted(str(server.mode()) for server in servers)
        if modes == ["follower", "follower", "leader"]:
            return next(server.sid for server in servers if server.mode() == "leader")
        time.sleep(0.05)
    raise AssertionError(f"no leader with two followers after {limit} s: {modes}")


class MovableEnsemble:
    """The running servers by id, on a network with a spare host 4 to which a server can move."""

    def __init__(self, binary, folder):
        self.binary, self.folder = binary, folder
        self.network = Network([*IDS, 4])
        self.servers = {}

    def stop(self, sid):
        process = self.servers.pop(sid).process
        process.kill()
        process.wait()


def bridge(addresses):
    """Create the namespace /run/netns/NAME for each name, with its address in 10.1.0.0/24."""
    sh("""mount -t tmpfs tmpfs /run
        ip link add hub up type bridge
        ip address add 10.1.0.100/24 dev hub""")
    for name, address in addresses.items():
        sh(f"""ip netns add {name}
            ip link add {name} up master hub type veth peer name eth0 netns {name}
            ip -n {name} address add {address}/24 dev eth0
            ip -n {name} link set eth0 up
            ip -n {name} link set lo up""")
