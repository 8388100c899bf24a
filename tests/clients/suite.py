"""Runs a client's test suite against three servers, then kills the leader and runs it again. HOSTS
has the connect string, and HOST has the address of one follower."""

import os
import subprocess
import sys
import time

from program import with_servers

# Some suites need TTLs, and reconfiguration without authentication.
LINES = ["reconfigEnabled=true", "skipACL=yes", "extendedTypesEnabled=true"]


def suite(servers):
    def run():
        hosts = [servers.host(sid) for sid in servers.processes if servers.mode(sid) == "follower"]
        environment = {**os.environ, "HOSTS": ",".join(map(servers.host, servers.processes)), "HOST": hosts[0]}
        code = subprocess.run(sys.argv[2:], env=environment, stdin=subprocess.DEVNULL).returncode
        assert code == 0, f"the suite has failed ({code})"

    run()
    # Wait until the sessions that the suite left open have expired.
    deadline = time.monotonic() + 60
    while "zk_global_sessions\t0\n" not in servers.word(servers.leader(), "mntr"):
        assert time.monotonic() < deadline, "the sessions of disconnected clients do not expire"
        time.sleep(0.5)
    servers.kill_leader()
    servers.wait_serving()
    run()


with_servers(sys.argv[1], suite, lambda sid: LINES)
