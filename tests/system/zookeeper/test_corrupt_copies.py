"""Shows ZooKeeper's results for the combinations of servers/test_corruption.py. Run it with `-s`."""

import collections

from harness.corruption import combinations, restart_with_corruption, shown
from harness.ensemble import ZooKeeper, zookeeper_command


class QuickZooKeeper(ZooKeeper):
    def command(self, config):
        java = ["-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        return [*zookeeper_command(self.VERSION, *java), config]


def test_zookeeper_needs_a_quorum_without_any_corruption(keepright, options):
    outcomes = collections.Counter()
    for combination in combinations(options, 10):
        servers = QuickZooKeeper(keepright, lines=["4lw.commands.whitelist=*", "preAllocSize=64"])
        corrupt = {sid for sid, _ in combination}
        try:
            lost = restart_with_corruption(servers, combination)
            for sid in corrupt:
                assert servers.processes[sid].wait(120) != 0
                del servers.processes[sid]
            if len(corrupt) < 2:
                assert shown(servers, servers.wait_serving()) == 4
            else:
                assert not any(map(servers.mode, servers.processes))
        finally:
            servers.kill(*servers.processes)
        kind = "unrecoverable" if lost else "recoverable"
        outcomes[f"{kind}, {len(corrupt)} servers exit"] += 1
    print(dict(outcomes))
