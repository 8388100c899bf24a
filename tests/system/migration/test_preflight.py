"""The checks before a step find what would make the step fail."""

import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from hosts import Hosts, cheap_zookeeper
from mixed import KEEPRIGHT, ZOOKEEPER

from harness import TLS
from harness.clients import connected
from harness.ensemble import Ensemble
from harness.process import attempt, eventually, run

pytestmark = pytest.mark.namespaces
KEY = "zookeeperPeers=true"


@pytest.fixture
def zookeeper():
    return cheap_zookeeper("3.9")


def expect(result, code, pattern):
    assert result.returncode == code and re.search(pattern, result.stdout), result.stdout


def preflight(servers, sid, *options, wait=30):
    command = [servers.binary, "migrate", "preflight", "--config", servers.config(sid)]
    return attempt(*servers.network.inside(sid), *command, f"--wait={wait}", *options)


def status(servers, *options, prefix=()):
    return attempt(*prefix, servers.binary, "migrate", "status", servers.hosts, *options)


def drop(match):
    hook = "type filter hook forward priority 0"
    run("/usr/sbin/nft", f"table inet t {{ chain c {{ {hook}; {match} drop; }}; }}")


def tls_settings(own, trusted):
    return [
        "sslQuorum=true",
        "ssl.quorum.hostnameVerification=false",
        f"ssl.quorum.keyStore.location={own}",
        f"ssl.quorum.trustStore.location={trusted}",
    ]


def files(servers, sid):
    home = Path(servers.home(sid))
    paths = [it for it in [home, *home.rglob("*")] if it.name != "log"]
    return {it: (it.stat().st_ino, it.stat().st_mtime_ns) for it in paths}


def test_sasl_between_servers_is_reported_before_zookeeper_stops(keepright, zookeeper):
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    Path("jaas").write_text(f"""QuorumServer {{ {module} user_peer="a"; }};
        QuorumLearner {{ {module} username="peer" password="a"; }};
        Server {{ {module} user_client="a"; }};""")
    keys = ["enableSasl", "learnerRequireSasl", "serverRequireSasl"]
    lines = ["fips-mode=false", *(f"quorum.auth.{key}=true" for key in keys)]
    java = ["-Djava.security.auth.login.config=jaas"]
    servers = Hosts(keepright, zookeeper, "ZZZ", lines, java=java).started()
    expect(preflight(servers, 1), 1, "FAILED +configuration.*SASL between servers")
    expect(status(servers), 1, "Not safe.*SASL between servers")
    elsewhere = ["unshare", "--pid", "--fork", "--mount-proc"]
    expect(status(servers, prefix=elsewhere), 4, "Unknown: the configuration of server 1")


def test_each_check_finds_its_problem(keepright, zookeeper):
    lines = [KEY, *tls_settings(TLS / "server.pem", TLS / "ca.pem")]
    servers = Hosts(keepright, zookeeper, "KKZ", lines, java=["-Djute.maxbuffer=2000000"]).started()
    servers.wait_safe()
    expect(preflight(servers, 3), 1, "FAILED +Java process.*jute.maxbuffer")
    servers.configure(3, "jute.maxbuffer=2000000")
    expect(preflight(servers, 3), 0, "Ready")

    other = [f"-D{it}" for it in tls_settings(TLS / "untrusted.pem", TLS / "other-ca.pem")]
    expect(preflight(servers, 3, *other), 1, "FAILED +certificates.*handshake with server 1")
    expect(preflight(servers, 3, other[2]), 1, "FAILED +certificates.*untrusted.pem")
    # Server 1 already runs keepright, but its check can still reach ZooKeeper's port.
    expect(preflight(servers, 1, wait=1), 1, "ok +certificates.*server 3 is trusted")

    drop("udp dport 2888")
    expect(preflight(servers, 3, wait=1), 4, "UNKNOWN +UDP +server 1")
    eventually(lambda: "no UDP link" in status(servers).stdout, "the link is down", interval=1)

    Path(servers.home(3), "version-2/currentEpoch").write_text("corrupt")
    expect(preflight(servers, 3, wait=1), 1, "FAILED +recovery.*currentEpoch")


def test_a_step_is_not_safe_while_writes_do_not_commit(keepright, zookeeper):
    # The servers report their roles as before until syncLimit has passed.
    lines = [KEY, "syncLimit=300", "4lw.commands.whitelist=*"]
    servers = Hosts(keepright, zookeeper, "ZZZ", lines).started()
    servers.wait_safe()
    expect(status(servers), 0, "Unknown.*whether writes commit")
    with connected(servers.host(1)) as session:
        session.create("/a")
    drop("tcp sport 2888")
    expect(status(servers), 1, "Not safe.*writes may be stalled")


def test_a_forgotten_log_directory_stops_the_start(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "ZKZ", [KEY])
    forgotten = servers.config(1).read_text()
    line = f"dataLogDir={servers.home(1)}/logs"
    servers.configure(1, line)
    servers.started()
    servers.config(1).write_text(forgotten)
    # No transaction can be missing before the first write.
    expect(preflight(servers, 1, wait=0), 4, "warning +recovery.*set dataLogDir")
    with connected(servers.host(1)) as session:
        session.create("/a")
    expect(preflight(servers, 1, wait=0), 1, "FAILED +recovery.*set dataLogDir")
    servers.stop(1)
    before = files(servers, 1)
    for options in [[], [f"-D{line}-misspelled"]]:
        start = attempt(*servers.command_of(1, KEEPRIGHT), *options, timeout=60)
        expect(start, 1, "has no log.*set dataLogDir")
        assert files(servers, 1) == before
    servers.configure(1, line)
    servers.kinds[1] = KEEPRIGHT
    servers.start(1)
    servers.wait_safe()
    servers.replace(1, ZOOKEEPER)
    servers.wait_safe()


def test_snapshots_without_logs_start_unless_logs_are_likely(keepright):
    with Ensemble(keepright, 1, ["snapCount=10", "autopurge.purgeInterval=0"]).running() as source:
        with connected(source.hosts) as session:

            def write_snapshots():
                session.set("/", b"kept")
                found = sorted(Path(source.home(1)).glob("version-2/snapshot.1????????"))
                return len(found) > 1 and found

            snapshots = [shutil.copy(it, ".") for it in eventually(write_snapshots, "snapshots")]
    for count, others, starts in [
        (2, [], True),
        (1, ["currentEpoch"], True),
        (2, ["currentEpoch"], False),
        (2, ["currentEpoch", "keepright.nologs"], True),
    ]:
        server = Ensemble(keepright, 1)
        directory = Path(server.home(1), "version-2")
        directory.mkdir(parents=True)
        for snapshot in snapshots[-count:]:
            shutil.copy(snapshot, directory)
        for name in others:
            (directory / name).write_text("1")
        if starts:
            with server.running(), connected(server.hosts) as session:
                assert session.get("/")[0] == b"kept"
        else:
            server.start(1)
            assert server.processes[1].wait(60) == 1 and "set dataLogDir" in server.log(1)


def test_udp_must_work_in_both_directions(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "ZZ")
    drop(f"ip daddr {servers.network.address(1)} udp dport 2888")
    with ThreadPoolExecutor(2) as pool:
        first, second = pool.map(lambda sid: preflight(servers, sid, wait=5), servers.ids)
    assert re.search("FAILED +UDP +no probe of server 2", first.stdout), first.stdout
    assert re.search("UNKNOWN +UDP +server 1", second.stdout), second.stdout


@pytest.mark.parametrize("whitelist", ["srvr", "conf"])
def test_a_heavy_server_cannot_be_spared(keepright, zookeeper, whitelist):
    lines = [KEY, "group.1=1:2:3", "weight.3=3", f"4lw.commands.whitelist={whitelist}"]
    servers = Hosts(keepright, zookeeper, "KZZ", lines).started()
    expect(status(servers), 1, "no quorum without server 3.* with --replace")
    expect(status(servers, "--replace=2"), 0, "can spare server 2")


def test_a_check_or_a_start_beside_zookeeper_changes_nothing(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "ZZ", [KEY]).started()
    with connected(servers.hosts) as session:
        session.create("/kept/before", makepath=True)
        for sid in servers.ids:
            before = files(servers, sid)
            expect(preflight(servers, sid, wait=1), 4, "ok +recovery")
            expect(attempt(*servers.command_of(sid, KEEPRIGHT), timeout=60), 1, "java")
            assert files(servers, sid) == before
        session.create("/kept/after")
    servers.stop_all()
    with connected(servers.started().hosts) as session:
        assert sorted(session.get_children("/kept")) == ["after", "before"]


def test_a_rollback_works_after_the_certificates_were_renewed(keepright, zookeeper):
    def install(own, trusted):
        for source, target in [(own, "own.pem"), (trusted, "trust.pem")]:
            Path(shutil.copy(TLS / source, "next")).rename(target)

    def has_reloaded(sid):
        return "reloaded certificates for ZooKeeper" in servers.log(sid)

    install("untrusted.pem", "other-ca.pem")
    lines = [KEY, *tls_settings("own.pem", "trust.pem")]
    servers = Hosts(keepright, zookeeper, "KKK", lines).started()
    install("server.pem", "ca.pem")
    eventually(lambda: all(map(has_reloaded, servers.ids)), "all servers reload their files")
    servers.wait_safe()
    servers.replace(1, ZOOKEEPER)
    servers.wait_safe()
