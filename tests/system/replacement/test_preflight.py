"""The preflight check and a starting server find what would make a replacement fail."""

import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from hosts import KEEPRIGHT, ZOOKEEPER, Hosts, tls_settings

from harness import TLS
from harness.clients import connected
from harness.ensemble import Ensemble
from harness.process import attempt, eventually, run

pytestmark = pytest.mark.namespaces


def expect(result, code, pattern):
    assert result.returncode == code and re.search(pattern, result.stdout), result.stdout


def drop(match):
    hook = "type filter hook forward priority 0"
    run("/usr/sbin/nft", f"table inet t {{ chain c {{ {hook}; {match} drop; }}; }}")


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
    expect(servers.preflight(1), 1, "FAILED +configuration.*SASL between servers")
    run(keepright, "keygen", "ensemble.key")
    for sid in servers.ids:
        servers.configure(sid, "ensembleKeyFile=ensemble.key")
    expect(servers.preflight(1, wait=0), 1, "ok +configuration")
    servers.write("before")
    servers.replace_all(KEEPRIGHT)
    servers.check_written("before")


def test_each_check_finds_its_problem(keepright, zookeeper):
    lines = tls_settings(TLS / "server.pem", TLS / "ca.pem")
    servers = Hosts(keepright, zookeeper, "ZZZ", lines, java=["-Djute.maxbuffer=2000000"]).started()
    servers.write("before")
    # A keepright server responds to the UDP check.
    for sid in [1, 2]:
        servers.replace(sid, KEEPRIGHT)
    expect(servers.preflight(3), 1, "FAILED +Java process.*jute.maxbuffer")
    servers.configure(3, "jute.maxbuffer=2000000")
    expect(servers.preflight(3), 0, "Ready")

    untrusted = f"-Dssl.quorum.keyStore.location={TLS / 'untrusted.pem'}"
    expect(servers.preflight(3, untrusted), 1, "FAILED +certificates.*untrusted.pem")

    drop("udp dport 2888")
    expect(servers.preflight(3, wait=1), 4, "UNKNOWN +UDP +server 1")

    Path(servers.home(3), "version-2/currentEpoch").write_text("corrupt")
    expect(servers.preflight(3, wait=1), 1, "FAILED +recovery.*currentEpoch")


def test_a_forgotten_log_directory_stops_the_start(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper)
    forgotten = servers.config(1).read_text()
    line = f"dataLogDir={servers.home(1)}/logs"
    servers.configure(1, line)
    servers.started()
    servers.config(1).write_text(forgotten)
    # No transaction can be missing before the first write.
    expect(servers.preflight(1, wait=0), 4, "warning +recovery.*set dataLogDir")
    servers.write("before")
    expect(servers.preflight(1, wait=0), 1, "FAILED +recovery.*set dataLogDir")
    servers.stop(1)
    before = files(servers, 1)
    for options in [[], [f"-D{line}-misspelled"]]:
        start = attempt(*servers.command_of(1, KEEPRIGHT), *options, timeout=60)
        expect(start, 1, "has no log.*set dataLogDir")
        assert files(servers, 1) == before
    servers.configure(1, line)
    servers.start(1, KEEPRIGHT)
    servers.wait_serving()
    for kind in [KEEPRIGHT, ZOOKEEPER]:
        servers.replace_all(kind)
        servers.check_written("before")


def test_a_member_without_data_and_logs_needs_a_peer_or_a_confirmation(keepright):
    with Ensemble(keepright, 1).running() as source:
        empty = shutil.copy(Path(source.home(1), "version-2/snapshot.0"), ".")
    servers = Ensemble(keepright, 2)
    directory = Path(servers.home(1), "version-2")
    directory.mkdir(parents=True)
    shutil.copy(empty, directory)
    (directory / "currentEpoch").write_text("1")
    servers.start(1)
    assert servers.processes[1].wait(60) == 1 and "keepright.nologs" in servers.log(1)


def test_snapshots_without_logs_start_unless_logs_are_likely(keepright):
    with Ensemble(keepright, 1, ["snapCount=10", "autopurge.purgeInterval=0"]).running() as source:
        with connected(source.hosts) as session:

            def write_snapshots():
                session.set("/", b"kept")
                found = sorted(Path(source.home(1)).glob("version-2/snapshot.1????????"))
                return len(found) > 1 and found

            snapshots = [shutil.copy(it, ".") for it in eventually(write_snapshots, "snapshots")]
    for size, count, others, starts in [
        (1, 1, [], True),
        (1, 2, [], False),
        (1, 2, ["keepright.nologs"], True),
        # Only the member of an ensemble has an epoch file.
        (2, 1, ["currentEpoch"], True),
        (2, 2, ["currentEpoch"], False),
        (2, 2, ["currentEpoch", "keepright.nologs"], True),
    ]:
        servers = Ensemble(keepright, size)
        for sid in servers.ids:
            directory = Path(servers.home(sid), "version-2")
            directory.mkdir(parents=True)
            for snapshot in snapshots[-count:]:
                shutil.copy(snapshot, directory)
            for name in others:
                (directory / name).write_text("1")
        if starts:
            with servers.running(), connected(servers.hosts) as session:
                assert session.get("/")[0] == b"kept"
        else:
            servers.start(1)
            assert servers.processes[1].wait(60) == 1 and "set dataLogDir" in servers.log(1)
            home = Path(servers.home(1))
            restored = attempt(keepright, "restore", "--config", home / "zoo.cfg", "--yes")
            assert restored.returncode and "set dataLogDir" in restored.stdout
            checked = attempt(keepright, "fsck", home)
            assert "set dataLogDir" in checked.stdout
            assert checked.returncode == (1 if others else 0)


def test_udp_must_work_in_both_directions(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "ZZ")
    drop(f"ip daddr {servers.network.address(1)} udp dport 2888")
    with ThreadPoolExecutor(2) as pool:
        first, second = pool.map(lambda sid: servers.preflight(sid, wait=5), servers.ids)
    assert re.search("FAILED +UDP +no probe of server 2", first.stdout), first.stdout
    assert re.search("UNKNOWN +UDP +server 1", second.stdout), second.stdout


def test_a_check_or_a_start_beside_zookeeper_changes_nothing(keepright, zookeeper):
    servers = Hosts(keepright, zookeeper, "ZZ").started()
    with connected(servers.hosts) as session:
        session.create("/kept/before", makepath=True)
        for sid in servers.ids:
            before = files(servers, sid)
            expect(servers.preflight(sid, wait=1), 4, "ok +recovery")
            expect(attempt(*servers.command_of(sid, KEEPRIGHT), timeout=60), 1, "java")
            assert files(servers, sid) == before
        session.create("/kept/after")
    servers.stop_all()
    with connected(servers.started().hosts) as session:
        assert sorted(session.get_children("/kept")) == ["after", "before"]
