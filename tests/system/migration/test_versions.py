"""Migrates the releases of ZooKeeper that the other tests do not use."""

import features
import pytest
from mixed import KEEPRIGHT, ZOOKEEPER, Mixed
from test_migration import running, step

from harness.ensemble import Ensemble
from harness.process import eventually


@pytest.mark.parametrize("version", ["3.7", "3.6", "3.5"])
def test_forward_and_back(keepright, version):
    servers = Mixed(keepright, version, 3)
    with running(servers) as load:
        step(servers, load, 1, KEEPRIGHT)
        features.check(servers, 1)
        for sid in [2, 3]:
            step(servers, load, sid, KEEPRIGHT)
        for sid in servers.ids:
            assert servers.metrics(sid)["zk_digest_mismatches_count"] == "0"
            step(servers, load, sid, ZOOKEEPER)
        print(f"\npassed: {load.check()} writes")


class Old(Mixed):
    def location(self, sid):
        # ZooKeeper 3.4 accepts no client address in these lines.
        return (Ensemble if self.kinds[self.starting] == ZOOKEEPER else Mixed).location(self, sid)

    def start(self, sid):
        self.starting = sid
        super().start(sid)


def test_3_4_needs_the_offline_import(keepright):
    servers = Old(keepright, "3.4", 3)
    servers.kinds[1] = KEEPRIGHT
    try:
        # A server without a quorum reports no version, but its greeting shows it.
        servers.start(1)
        servers.start(2)
        eventually(lambda: "offline import" in servers.log(1), "the warning", 60)
        servers.stop(1)
        servers.start(3)
        servers.wait_serving()
        assert "offline import" in str(servers.migration_status()["obstacles"])
        servers.start(1)
        assert servers.processes[1].wait(60) != 0
        assert "runs ZooKeeper 3.4.14" in servers.log(1)
    finally:
        servers.kill(*servers.processes)
