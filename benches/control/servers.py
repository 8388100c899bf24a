"""The servers of one run, with their network and their faults. Use it only in new namespaces."""

import asyncio
import contextlib
import fcntl
import mmap
import os
import re
import signal
import struct
import subprocess
from pathlib import Path

from benches.compare.delays import IFF_TUN, TUNSETIFF
from harness.clients import connected
from harness.ensemble import PRODUCTION_SETTINGS, Ensemble
from harness.network import PORT, Network
from harness.process import eventually, sh

# The faults that impair one server until they end.
LASTING_KINDS = "Pause Kill Restart Isolation LossyLinks SlowDisk HungDisk".split()
KINDS = [*LASTING_KINDS, "DegradedNetwork", "Connections"]
# The table of relay.c.
HOSTS = 8
LINK = struct.Struct("6d")
IFF_NO_PI = 0x1000
ZNODE_BYTES = 500_000
HUNG_FLUSH_MS = 3_600_000
POLL_S = 2
POLL_TIMEOUT_S = 0.25


class Servers(Ensemble):
    """An ensemble with a host for each server. Clients reach all hosts without a delay."""

    CLEAN_EXITS = {0, 128 + signal.SIGTERM}

    def __init__(self, plan, launcher, tools, timeline):
        """`launcher` is the command of a server, without the path of its configuration."""
        lines = [*PRODUCTION_SETTINGS, "clientPortAddress=0.0.0.0", *plan.get("settings", [])]
        super().__init__(launcher[0], len(plan["servers"]), lines)
        self.plan = plan
        self.launcher = launcher
        self.tools = tools
        self.timeline = timeline
        self.client_ports = dict.fromkeys(self.ids, PORT)
        self.voters = [it["id"] for it in plan["servers"] if not it["observer"]]
        # The faults that are in effect, each with the server that it has hit.
        self.faults = []
        # The same for all faults so far.
        self.injected = []
        # The last zxid of each server whose latest response has reported it as the leader.
        self.leaders = {}
        # The server that now has the role of each server of the plan.
        self.roles = {sid: sid for sid in self.ids}
        self.network = Network(self.ids)
        self.links = shared_file(f"{self.dir}/links", HOSTS * HOSTS * LINK.size)
        self.disks = {sid: shared_file(f"{self.home(sid)}.disk", 8) for sid in self.ids}
        for sid in self.ids:
            ip = " ".join([*self.network.inside(sid), "ip"])
            # CUBIC is the default congestion control of Linux and of quinn.
            sh(f"""{ip} route replace default via 10.77.{sid}.254 congctl cubic
                {ip} address add 10.77.{sid}.2/24 dev eth0""")

    def location(self, sid):
        return f"{self.network.address(sid)}:2888:3888{'' if sid in self.voters else ':observer'}"

    def host(self, sid):
        return f"{self.network.address(sid)}:{PORT}"

    def second_host(self, sid):
        """Return the address for the clients that `cut_second_hosts` cuts off."""
        return f"10.77.{sid}.2:{PORT}"

    async def cut_second_hosts(self):
        """Drop all packets of these clients, as if their machine had lost its power."""
        rule = "ip neighbour replace 10.77.{0}.2 lladdr 02:00:00:00:00:00 dev to{0}"
        await asyncio.to_thread(sh, "\n".join(map(rule.format, self.ids)))

    def command(self, config):
        home = Path(config).parent
        inside = self.network.inside(int(Path(home, "myid").read_text()))
        return [*inside, self.tools.flushes, f"{home}.disk", *self.launcher, config]

    def prepare(self):
        """Start the servers with the tree and the links of the plan."""
        if self.plan["tree_bytes"]:
            # The tree would take minutes on some links. The restart prevents a sudden rise of the
            # round trips, which would be a fault that the plan does not have.
            with self.running(), connected(self.hosts) as client:
                for number in range(self.plan["tree_bytes"] // ZNODE_BYTES):
                    client.create(f"/data-{number}", os.urandom(ZNODE_BYTES))
                client.stop()
                eventually(self._have_one_zxid, "all servers have the tree")
        self._start_relay()
        # A bare majority must elect its highest id, so both systems start with the same leader.
        for sid in self.voters[(len(self.voters) - 1) // 2 :]:
            self.start(sid)
        self.wait_serving()
        self.start_all()
        self.wait_serving()

    def _have_one_zxid(self):
        return len({str(re.findall("Zxid: .*", self.word(sid, "srvr"))) for sid in self.ids}) == 1

    def _start_relay(self):
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"relay", IFF_TUN | IFF_NO_PI))
        sh("""ip link set relay up txqueuelen 10000
            echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter
            ip route add default dev relay table 100""")
        for sid in self.ids:
            sh(f"ip rule add iif to{sid} lookup 100")
        self._update_tables()
        self.relay = subprocess.Popen([self.tools.relay, f"{self.dir}/links"], stdin=device)

    async def observe(self):
        """Record which servers lead and which do not serve."""
        while True:
            assert self.relay.poll() is None, "the relay has exited"
            await asyncio.gather(*map(self._poll, self.ids), asyncio.sleep(POLL_S))

    async def _poll(self, sid):
        if self._active("Pause", sid):
            return
        text = ""
        with contextlib.suppress(OSError):
            async with asyncio.timeout(POLL_TIMEOUT_S):
                reader, writer = await asyncio.open_connection(self.network.address(sid), PORT)
                with contextlib.closing(writer):
                    writer.write(b"srvr")
                    text = (await reader.read()).decode()
        if self._active("Pause", sid):
            return
        self.leaders.pop(sid, None)
        if "Mode: leader" in text:
            self.leaders[sid] = int(re.search(r"Zxid: (\w+)", text)[1], 16)
        self.timeline.switch("leader", "server", sid, sid in self.leaders)
        self.timeline.switch("not serving", "server", sid, "Mode: " not in text)

    async def inject(self, fault):
        await self.timeline.reach(fault["at_ms"] / 1000)
        sid = await self._aim(fault)
        fault = fault | {"server": sid, "target": "server"}
        self.injected.append(fault)
        span = self.timeline.begin("fault", "server", sid, fault["kind"])
        self.faults.append(fault)
        self._apply(sid)
        match fault["kind"]:
            case "Kill" | "Restart":
                process = self.processes[sid]
                has_crashed = process.poll() is not None and self._stops(sid) == [fault]
                assert not has_crashed, f"server {sid} has exited; see its log"
                process.send_signal(signal.SIGKILL if fault["kind"] == "Kill" else signal.SIGTERM)
                await asyncio.to_thread(process.wait)
            case "Connections":
                inside = " ".join(self.network.inside(sid))
                await asyncio.to_thread(sh, f"{inside} ss -tK state established sport = {PORT}")
        await self.timeline.reach((fault["at_ms"] + fault["lasts_ms"]) / 1000)
        if self._stops(sid) == [fault]:
            self.start(sid)
        self.faults.remove(fault)
        self._apply(sid)
        self.timeline.end(span)

    @contextlib.contextmanager
    def isolating(self, sid):
        """Cut the links between a server and its peers."""
        fault = {"kind": "Isolation", "server": sid, "sends": False, "receives": False}
        self.faults.append(fault)
        self._update_tables()
        yield
        self.faults.remove(fault)
        self._update_tables()

    async def _aim(self, fault):
        """Return the server that a fault hits.

        The systems replace their leaders at different times. For their faults to remain equal, the
        current leader and the first one exchange their roles in the plan. A server keeps its role
        during a fault, so the same faults coincide on one server in both systems.
        """
        if fault["target"] == "server":
            return fault["server"]
        await asyncio.gather(*map(self._poll, self.ids))
        faulty = {it["server"] for it in self.faults if it["kind"] in LASTING_KINDS}
        if not faulty:
            self.roles = {sid: sid for sid in self.ids}
        first = self.voters[-1]
        previous = self.roles[first]
        leader = max(self.leaders, key=self.leaders.get, default=previous)
        if not faulty & {previous, leader}:
            exchange = {previous: leader, leader: previous}
            self.roles = {role: exchange.get(sid, sid) for role, sid in self.roles.items()}
        if fault["target"] == "leader":
            return self.roles[first]
        if fault["target"] != "any" and fault["server"] == first:
            return self.roles[first % len(self.ids) + 1]
        return self.roles[fault["server"]]

    def _active(self, kind, sid=None):
        return [it for it in self.faults if it["kind"] == kind and sid in (None, it["server"])]

    def _stops(self, sid):
        return self._active("Kill", sid) + self._active("Restart", sid)

    def _apply(self, sid):
        self._update_tables()
        is_paused = self._active("Pause", sid)
        self.processes[sid].send_signal(signal.SIGSTOP if is_paused else signal.SIGCONT)

    def _update_tables(self):
        for sid, disk in self.disks.items():
            delays_ms = [it["flush_ms"] for it in self._active("SlowDisk", sid)]
            delays_ms += [HUNG_FLUSH_MS if self._active("HungDisk", sid) else 0]
            disk[:] = struct.pack("q", max(delays_ms) * 1_000_000)
        degraded = self._active("DegradedNetwork")
        loss = max((it["loss_percent"] / 100 for it in degraded), default=0)
        jitter_s = max((it["jitter_ms"] / 1000 for it in degraded), default=0)
        for link in self.plan["links"]:
            shape = [link["round_trip_ms"] / 2000, link["mbit"] * 125_000]
            shape += [link["reorder"], link["late_ms"] / 1000]
            for source, target in (link["servers"], link["servers"][::-1]):
                works = all(it["sends"] for it in self._active("Isolation", source))
                works &= all(it["receives"] for it in self._active("Isolation", target))
                shares = [it["outgoing_percent"] for it in self._active("LossyLinks", source)]
                shares += [it["incoming_percent"] for it in self._active("LossyLinks", target)]
                lost = max([loss, *(it / 100 for it in shares)])
                # `pack_into` would first fill the entry with zeros, which the relay could read.
                self.links.seek((source * HOSTS + target) * LINK.size)
                self.links.write(LINK.pack(*shape, lost if works else 1, jitter_s))


def shared_file(path, size):
    with open(path, "w+b") as file:
        file.truncate(size)
        return mmap.mmap(file.fileno(), size)
