"""An ensemble in which each server is either ZooKeeper or keepright."""

import json
import subprocess
import time
from pathlib import Path

from harness import TLS
from harness.ensemble import PRODUCTION_SETTINGS, SUPERUSER, Ensemble, zookeeper_command
from harness.process import run

TLS_SETTINGS = [
    "sslQuorum=true",
    f"ssl.quorum.keyStore.location={TLS / 'server.pem'}",
    f"ssl.quorum.trustStore.location={TLS / 'ca.pem'}",
]
# The kinds of server. A FINAL server is keepright without `zookeeperPeers`.
ZOOKEEPER, KEEPRIGHT, FINAL = "Z", "K", "F"
# The releases of ZooKeeper that can take part. 3.5 has no digests.
VERSIONS = ["3.9", "3.8", "3.7", "3.6", "3.5"]


class Mixed(Ensemble):
    """All servers start as ZooKeeper, except those in `observers`."""

    def __init__(self, binary, version, count, tls=False, observers=(), heap="512m"):
        super().__init__(binary, count, self.settings)
        self.version = version
        self.tls, self.observers, self.heap = tls, observers, heap
        self.kinds = {sid: KEEPRIGHT if sid in observers else ZOOKEEPER for sid in self.ids}

    def __str__(self):
        return "".join(self.kinds.values())

    def settings(self, sid):
        lines = [*PRODUCTION_SETTINGS, "4lw.commands.whitelist=*", "extendedTypesEnabled=true"]
        lines += [SUPERUSER]
        lines += TLS_SETTINGS if self.tls else []
        return lines + (["zookeeperPeers=true"] if self.kinds[sid] == KEEPRIGHT else [])

    def location(self, sid):
        role = "observer" if sid in self.observers else "participant"
        return f"{super().location(sid)}:{role};{self.host(sid)}"

    def command(self, config):
        sid = int(Path(config).with_name("myid").read_text())
        if self.kinds[sid] != ZOOKEEPER:
            return super().command(config)
        options = [f"-Xmx{self.heap}", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        options += ["-Dlog4j2.level=info"]
        return [*zookeeper_command(self.version, *options), config]

    def stop(self, sid):
        process = self.processes.pop(sid)
        process.terminate()
        process.wait(30)

    def replace(self, sid, kind):
        """Stop a server, and start one of this kind with the same id, ports and directory."""
        self.stop(sid)
        self.kinds[sid] = kind
        self.start(sid)

    def finalize(self):
        run(
            self.binary, "migrate", "finalize", self.hosts, "--auth", "-", input="digest super:test"
        )

    def migration_status(self, *options):
        command = [self.binary, "migrate", "status", self.hosts, "--json", *options]
        return json.loads(subprocess.run(command, capture_output=True, timeout=60).stdout)

    def wait_safe(self, limit=120):
        """Wait until `keepright migrate status` allows the next step, and return its report."""
        deadline = time.monotonic() + limit
        options = ["--finalize"] if FINAL in self.kinds.values() else []
        while True:
            self.wait_serving(limit)
            status = self.migration_status(*options)
            if status["next_step"]:
                return status
            reasons = status["obstacles"] or status["unknowns"]
            assert time.monotonic() < deadline, f"{reasons}; logs are in {self.dir}"
            time.sleep(0.3)
