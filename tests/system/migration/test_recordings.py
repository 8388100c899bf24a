"""Records the packets between real ZooKeeper servers, for the tests of the ZooKeeper actor.

Each server reaches the quorum ports of the others through a proxy. After each command of SCRIPT,
the recording lists the packets that each server has sent to each other one, except heartbeats.
"""

import contextlib
import shutil
import socket
import struct
import threading
import time
from collections import defaultdict

import pytest
from mixed import Mixed

from harness import ROOT
from harness.ensemble import free_ports

DIRECTORY = ROOT / "models/server/src/mixed/tests"
# `start` names the expected leader first. `write` opens a session, which is one transaction. `lose`
# does the same while the proxies drop all packets.
SCRIPT = """\
# The first epoch
start 2 1
write 2
write 2
# An empty server
start 2 3
write 2
# A follower that has missed nothing, and one that has missed a transaction
stop 1
start 2 1
stop 1
write 2
start 2 1
# A transaction that only the leader has, and that the next leader discards
lose 2
stop 1 2 3
start 3 1
start 3 2
write 3
# A transaction that only the leader has, and that it commits in its next epoch
lose 3
stop 1 2 3
start 3 1
write 3
start 3 2
stop 1 2 3
"""
NAMES = {2: "PROPOSAL", 3: "ACK", 4: "COMMIT", 14: "TRUNC", 15: "SNAP"}
EPOCH_NAMES = {10: "NEWLEADER", 11: "FOLLOWERINFO", 17: "LEADERINFO"}
PLAIN_NAMES = {12: "UPTODATE", 13: "DIFF"}
PING, SNAP, ACK_EPOCH = 5, 15, 18


def describe(kind, zxid, data):
    position = f"{zxid >> 32}.{zxid & 0xFFFFFFFF}" if zxid else "0"
    if kind == ACK_EPOCH:
        return f"ACKEPOCH {struct.unpack('>i', data)[0]} {position}"
    if kind in EPOCH_NAMES:
        return f"{EPOCH_NAMES[kind]} {zxid >> 32}"
    return PLAIN_NAMES.get(kind) or f"{NAMES[kind]} {position}"


class Recorded(Mixed):
    def __init__(self, version):
        super().__init__("unused", version, 3)
        self.sent, self.drops, self.viewer = defaultdict(list), False, None
        pairs = [(one, other) for one in self.ids for other in self.ids if one != other]
        self.proxies = dict(zip(pairs, free_ports(len(pairs))))
        for pair, port in self.proxies.items():
            listener = socket.create_server(("127.0.0.1", port))
            threading.Thread(target=self.accept, args=[listener, *pair], daemon=True).start()

    def settings(self, sid):
        return super().settings(sid) + ["minSessionTimeout=600000", "maxSessionTimeout=600000"]

    def location(self, sid):
        port = self.proxies.get((self.viewer, sid), self.peer_ports[sid])
        return f"127.0.0.1:{port}:{self.election_ports[sid]}"

    def start(self, sid):
        self.viewer = sid
        super().start(sid)

    def accept(self, listener, learner, leader):
        while True:
            caller, _ = listener.accept()
            for _ in range(500):
                with contextlib.suppress(ConnectionRefusedError):
                    callee = socket.create_connection(("127.0.0.1", self.peer_ports[leader]))
                    for ends in [
                        (caller, callee, learner, leader),
                        (callee, caller, leader, learner),
                    ]:
                        threading.Thread(target=self.relay, args=ends, daemon=True).start()
                    break
                time.sleep(0.02)

    def relay(self, source, target, sender, recipient):
        reader = source.makefile("rb")
        with contextlib.suppress(OSError, struct.error):
            while True:
                header = reader.read(16)
                kind, zxid, length = struct.unpack(">iqi", header)
                data = reader.read(max(length, 0))
                packet = header + data + reader.read(4)
                while kind == SNAP and not packet.endswith(b"BenWasHere"):
                    packet += struct.pack("c", reader.read(1))
                if kind != PING:
                    self.sent[sender, recipient].append(describe(kind, zxid, data))
                if not self.drops:
                    target.sendall(packet)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def run(self, verb, *sids):
        self.drops = verb == "lose" or (self.drops and verb == "stop")
        if verb == "start":
            for sid in set(sids) - set(self.processes):
                self.start(sid)
            assert self.wait_serving() == sids[0], "another server was elected"
        elif verb == "stop":
            self.kill(*sids)
        else:
            with socket.create_connection(("127.0.0.1", self.client_ports[sids[0]])) as client:
                client.sendall(struct.pack(">iiqiqi", 44, 0, 0, 600_000, 0, 16) + bytes(16))
                time.sleep(0.5)
        time.sleep(0.5)


@pytest.mark.skipif("not config.option.record", reason="rewrites files, so it needs --record")
@pytest.mark.parametrize("version", ["3.9", "3.8"])
def test_record(version):
    servers = Recorded(version)
    text = ""
    try:
        for line in SCRIPT.splitlines():
            verb, *sids = line.split()
            if verb != "#":
                servers.run(verb, *map(int, sids))
            text += line + "\n"
            for (sender, recipient), packets in sorted(servers.sent.items()):
                text += f"  {sender} to {recipient}: {', '.join(packets)}\n"
            servers.sent.clear()
    finally:
        servers.kill(*servers.processes)
    shutil.rmtree(servers.dir)
    (DIRECTORY / f"zookeeper-{version}.txt").write_text(text)
