"""Runs clients against an ensemble: kazoo, programs in other languages, and outside test suites."""

import contextlib

from kazoo.client import KazooClient

from harness.process import LIMIT, Program, eventually

# Some suites need TTLs, and reconfiguration without authentication.
SUITE_SETTINGS = ["reconfigEnabled=true", "skipACL=yes", "extendedTypesEnabled=true"]
# The arguments with which Python runs an outside suite.
PYTEST = ["-m", "pytest", "-q", "--no-header", "-p", "no:cacheprovider"]


def connect(hosts, wait=30, timeout=10, **options):
    """Return a kazoo client that has connected within `wait` seconds."""
    client = KazooClient(hosts, timeout=timeout, **options)
    client.start(wait)
    return client


def close(*clients):
    for client in clients:
        client.stop()
        client.close()


@contextlib.contextmanager
def connected(hosts, timeout=30, **options):
    client = connect(hosts, LIMIT, timeout, **options)
    try:
        yield client
    finally:
        close(client)


def run_session(servers, *command, **variables):
    """Run a client program with the connect string in the variable HOSTS.

    The program controls the test through its output. `KILL <session id>` kills the server of that
    session. `KILL leader` restarts any killed servers and then kills the leader. Lines that start
    with a dash describe its progress, and `PASSED` ends the test.
    """
    with Program(command, {"HOSTS": servers.hosts, **variables}) as program:
        # A program has its own limits, and waits for up to three minutes between two lines.
        while (line := program.expect(r"^(KILL .*|- .*|PASSED)\n", 240)[1]) != "PASSED":
            if line == "KILL leader":
                servers.kill_leader()
            elif line.startswith("KILL"):
                servers.kill_server_of(int(line.split()[1], 16))
            else:
                print(line)


def run_suite(servers, suite):
    """Call `suite` before and after the leader is killed.

    Its arguments are the connect string of the running servers and the address of one follower.
    """

    def run_once():
        follower = next(sid for sid in servers.processes if servers.mode(sid) == "follower")
        suite(",".join(map(servers.host, servers.processes)), servers.host(follower))

    def has_no_sessions():
        return servers.metrics(servers.leader())["zk_global_sessions"] == "0"

    run_once()
    eventually(has_no_sessions, "the sessions of disconnected clients expire", LIMIT)
    servers.kill_leader()
    servers.wait_serving()
    run_once()
