"""Tests real sockets on difficult paths: a small MTU, translated addresses, and filters."""

import subprocess

import pytest

from harness import packages
from harness.network import IDS, MovableEnsemble, Server, Writer, whole
from harness.process import eventually, output, run

pytestmark = [pytest.mark.quick, pytest.mark.namespaces]


@pytest.fixture(autouse=True)
def nftables():
    packages.debian("network")


class Ensemble(MovableEnsemble):
    """Three servers that know each other only by translated addresses."""

    def start(self, sid, host):
        def name(peer):
            return "0.0.0.0" if peer == sid else f"10.96.0.{peer}"

        # The newest rule applies to new flows. The kernel keeps translating the existing ones.
        chain = "add chain ip nat services { type nat hook prerouting priority dstnat; }"
        rule = f"insert rule ip nat services ip daddr 10.96.0.{sid} dnat to {self.network.address(host)}"
        run("nft", "-f", "-", input=f"add table ip nat\n{chain}\n{rule}\n")
        self.servers[sid] = Server(sid, self.binary, self.network, self.folder, host, name)

    def fragments(self, host):
        """Return the number of IP fragments that a host has sent."""
        table = subprocess.check_output(
            [*self.network.inside(host), "cat", "/proc/net/snmp"], text=True
        )
        names, values = (line.split() for line in table.splitlines()[:2])
        return int(values[names.index("FragCreates")])


def large_writes_pass_a_small_mtu_without_fragments(ensemble):
    for sid in IDS:
        run(*ensemble.network.inside(sid), "ip", "link", "set", "eth0", "mtu", "1280")
        ensemble.start(sid, sid)
    whole(ensemble.servers.values())
    writer = Writer(ensemble.servers[1], size=5000)
    writer.start()
    eventually(lambda: len(writer.acknowledged) >= 10, "large writes are acknowledged")
    assert [ensemble.fragments(sid) for sid in IDS] == [0, 0, 0]
    link = ensemble.servers[1].field("quor", "Link to server 2")
    assert 1200 <= int(link.split("MTU ")[1]) <= 1252, link


def a_server_is_reached_after_its_translation_changes(ensemble):
    ensemble.stop(3)
    run(*ensemble.network.inside(3), "ip", "link", "set", "eth0", "down")
    # The moved server cannot connect to the others, so they must find it.
    run("nft", f"insert rule ip nat services ip saddr {ensemble.network.address(4)} drop")
    ensemble.start(3, 4)
    whole(ensemble.servers.values())


def test_small_mtu_and_address_translation(keepright, tmp_path):
    ensemble = Ensemble(keepright, tmp_path)
    large_writes_pass_a_small_mtu_without_fragments(ensemble)
    a_server_is_reached_after_its_translation_changes(ensemble)


def start_behind_filters(binary, folder):
    """Return an ensemble that serves, and a function that drops packets which a server receives."""
    ensemble = MovableEnsemble(binary, folder)
    for sid in IDS:
        ensemble.servers[sid] = Server(sid, binary, ensemble.network, folder)

    def drop(sid, condition):
        chain = f"chain input {{ type filter hook input priority 0; {condition} drop; }}"
        run(*ensemble.network.inside(sid), "nft", "-f", "-", input=f"table ip lossy {{ {chain}; }}")

    return ensemble, whole(ensemble.servers.values()), drop


def test_large_writes_pass_a_network_that_drops_batches(keepright, tmp_path):
    ensemble, leader, drop = start_behind_filters(keepright, tmp_path)
    for sid in IDS:
        # Only a batch that the kernel has not split can exceed the MTU.
        drop(sid, "udp length > 1500 counter")
    writer = Writer(ensemble.servers[leader], size=20_000)
    writer.start()
    eventually(lambda: len(writer.acknowledged) >= 100, "large writes are acknowledged")
    for sid in IDS:
        assert "packets 0 " in output(*ensemble.network.inside(sid), "nft", "list", "ruleset")


def test_a_leader_that_loses_most_packets_is_replaced(keepright, tmp_path):
    ensemble, leader, drop = start_behind_filters(keepright, tmp_path)
    drop(leader, "meta l4proto udp numgen random mod 100 < 80")
    others = [server for server in ensemble.servers.values() if server.sid != leader]
    eventually(lambda: any(it.mode() == "leader" for it in others), "another server leads")
    writer = Writer(others[0])
    writer.start()
    eventually(lambda: len(writer.acknowledged) >= 100, "writes are acknowledged")
    link = f"Link to server {leader}"
    eventually(lambda: "packet loss" in str(others[0].field("quor", link)), "the cause is shown")
