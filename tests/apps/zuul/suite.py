"""Runs Zuul's ZooKeeper tests against the TLS port of a follower, and kills the leader between their
two modules. The working directory must be Zuul's source tree."""

import os
import re
import subprocess
import sys
import tempfile

from ensemble import PRODUCTION_SETTINGS, free_ports
from program import with_servers

SECURE_PORTS = dict(zip((1, 2, 3), free_ports(3)))


def settings(ca, sid):
    """Return the TLS settings of Zuul's own tools/zoo.cfg, with a free port."""
    return PRODUCTION_SETTINGS + [
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
        f"secureClientPort={SECURE_PORTS[sid]}",
        "secureClientPortAddress=127.0.0.1",
        f"ssl.keyStore.location={ca}/keystores/localhost.pem",
        f"ssl.trustStore.location={ca}/certs/cacert.pem",
        "4lw.commands.whitelist=*",
    ]


def run(ca, servers, module, count):
    """Run a module of tests, and require that it has `count` tests and that all of them pass."""
    follower = next(sid for sid in servers.processes if servers.mode(sid) == "follower")
    environment = {
        **os.environ,
        "ZUUL_ZK_HOST": f"127.0.0.1:{SECURE_PORTS[follower]}",
        "ZUUL_ZK_CA": f"{ca}/certs/cacert.pem",
        "ZUUL_ZK_CERT": f"{ca}/certs/client.pem",
        "ZUUL_ZK_KEY": f"{ca}/keys/clientkey.pem",
        # These are the settings of Zuul's noxfile.py. Only a test that fails prints its log.
        "OS_LOG_CAPTURE": "1",
        "OS_STDERR_CAPTURE": "1",
        "OS_STDOUT_CAPTURE": "1",
        "OS_TEST_TIMEOUT": "360",
    }
    command = [sys.executable, "-m", "testtools.run", f"tests.unit.{module}"]
    result = subprocess.run(
        command,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    summary = re.search(rf"^Ran {count} tests .*\nOK$", result.stdout, re.M)
    assert result.returncode == 0 and summary, f"not all {count} tests passed:\n{result.stdout}"
    print(f"    {module} on server {follower}: {summary[0].splitlines()[0]}", flush=True)


def main():
    with tempfile.TemporaryDirectory(prefix="keepright-zuul-") as ca:
        # Zuul's operators create their certificates with this script.
        subprocess.run(["sh", "-e", "tools/zk-ca.sh", ca, "localhost"], check=True, capture_output=True)

        def session(servers):
            run(ca, servers, "test_zk", 113)
            servers.kill_leader()
            servers.wait_serving()
            run(ca, servers, "test_event_queues", 22)

        with_servers(sys.argv[1], session, lambda sid: settings(ca, sid))


main()
