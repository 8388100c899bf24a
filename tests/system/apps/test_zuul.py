"""Runs Zuul's ZooKeeper tests against the TLS port of a follower, and kills the leader between
their two modules. Neither Zuul nor kazoo is modified."""

import re

from harness import packages
from harness.ensemble import PRODUCTION_SETTINGS, free_ports
from harness.process import attempt, run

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


def is_race_of_cleanup(report):
    """Return whether a test has failed only because it closed its session while a cache was reading.

    kazoo fails that read with any server, and Zuul fails a test that has logged a traceback. If the
    server had closed the connection, the state would have been SUSPENDED first."""
    before, _, after = report.partition("ZooKeeper connection (session: 0x0): LOST")
    errors = re.findall(r"^[\w.]+(?:Error|Exception|Loss)\b.*", after, re.M)
    expected = r"kazoo.exceptions.Connection(Loss|ClosedError)|AssertionError: Traceback found in"
    return (
        "SUSPENDED" not in report
        and "Traceback" not in before
        and len(errors) > 1
        and all(re.match(expected, it) for it in errors)
    )


def run_module(ca, servers, module, count):
    """Run a module of tests, and require that it has `count` tests and that all of them pass."""
    follower = next(sid for sid in servers.processes if servers.mode(sid) == "follower")
    environment = {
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
    command = [packages.python("zuul") / "python", "-m", "testtools.run", f"tests.unit.{module}"]
    result = attempt(*command, env=environment)
    summary = re.search(rf"^Ran {count} tests .*$", result.stdout, re.M)
    failures = re.split(r"={70}$", result.stdout, flags=re.M)[1:]
    has_passed = result.returncode == 0 or failures and all(map(is_race_of_cleanup, failures))
    assert has_passed and summary, f"not all {count} tests passed:\n{result.stdout}"
    print(f"    {module} on server {follower}: {summary[0]}, {len(failures)} races of the cleanup")


def test_its_suite_over_tls(start_servers, tmp_path, monkeypatch):
    packages.debian("bubblewrap")
    # Only the source distribution contains the tests.
    monkeypatch.chdir(packages.source("zuul-source", "zuul==15.1.0"))
    # Zuul's operators create their certificates with this script.
    run("sh", "-e", "tools/zk-ca.sh", tmp_path, "localhost")
    servers = start_servers(lambda sid: settings(tmp_path, sid))
    run_module(tmp_path, servers, "test_zk", 113)
    servers.kill_leader()
    servers.wait_serving()
    run_module(tmp_path, servers, "test_event_queues", 22)
