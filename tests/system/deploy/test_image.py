"""Puts keepright's image in the place of the official ZooKeeper image, and of other images."""

import re
import shlex
from pathlib import Path

import pytest

from harness import packages
from harness.clients import connected
from harness.image import Container, Engine, instructions
from harness.process import attempt, background, sh

pytestmark = [pytest.mark.root, pytest.mark.namespaces]

HOSTS = ("zoo1", "zoo2", "zoo3")
ADDRESSES = [f"{host}:2888:3888" for host in HOSTS]
HEALTH_CHECKS = [
    "echo ruok | nc -w 2 localhost 2181 | grep -q imok",
    '[[ "$(echo ruok | nc -q 1 localhost 2181)" == imok ]]',
    "nc -z localhost 2181",
    "timeout 5 bash -c '</dev/tcp/localhost/2181'",
    "curl -fsS http://localhost:8080/commands/ruok",
    "wget -q -O - http://127.0.0.1:8080/commands/ruok",
    "zkServer.sh status | grep -x 'Mode: standalone'",
    "./bin/zkCli.sh -timeout 1000 -server localhost:2181 ls / | grep zookeeper",
]


@pytest.fixture(scope="module", autouse=True)
def tools():
    packages.debian("image")


def test_the_usual_health_checks_follow_the_server(keepright):
    server = Container(Engine(keepright)).serve(["zkServer.sh", "start-foreground"])
    assert [it for it in HEALTH_CHECKS if server.execute("/bin/sh", "-c", it) is None] == []
    server.stop()
    assert [it for it in HEALTH_CHECKS if server.execute("/bin/sh", "-c", it) is not None] == []


def test_the_data_outlives_the_container(keepright):
    engine = Engine(keepright)
    for owner, paths in [(1000, ["/data", "/datalog"]), (0, ["/data", "/datalog"]), (0, ["/data"])]:
        volumes = {path: engine.volume(owner) for path in paths}
        server = Container(engine, volumes=volumes)
        for command in ("create /kept text", "get /kept"):
            assert server.serve().execute("zkCli.sh", *command.split())
            server.stop()
        logs = volumes[paths[-1]].glob("version-2/log.*")
        assert {it.stat().st_uid for it in logs} == {1000}
    assert "user 1000" in Container(engine, volumes=volumes, user="7:7").error()


@pytest.mark.parametrize(
    ("id_name", "list_name", "separator"),
    [("ZOOKEEPER_SERVER_ID", "ZOOKEEPER_SERVERS", ";"), ("ZOO_SERVER_ID", "ZOO_SERVERS", ",")],
)
def test_a_foreign_ensemble_forms_with_the_advice(keepright, id_name, list_name, separator):
    engine = Engine(keepright, HOSTS)
    servers = []
    for sid, host in enumerate(HOSTS, 1):
        variables = {id_name: str(sid), list_name: separator.join(ADDRESSES)}
        server = Container(engine, variables, name=host)
        lines = re.search('set ZOO_SERVERS="(.*?)"', server.error())[1]
        server.variables |= {"ZOO_SERVERS": lines, "ZOO_MY_ID": str(sid)}
        servers.append(server.start())
    assert [it.wait() for it in servers] == [None] * 3
    modes = sorted(it.execute("zkServer.sh", "status").split()[1] for it in servers)
    assert modes == ["follower", "follower", "leader"]


def test_a_required_login_is_not_dropped(keepright):
    variables = {"KAFKA_OPTS": "-Xmx1g -Dzookeeper.sessionRequireClientSASLAuth=true"}
    error = Container(Engine(keepright), variables).error()
    assert "KAFKA_OPTS" in error and "add sessionRequireClientSASLAuth=true" in error


def test_a_foreign_volume_is_used_with_the_advice(keepright):
    engine = Engine(keepright)
    server = Container(engine, volumes={"/bitnami": engine.volume(1001)})
    server.variables["ZOO_DATA_DIR"] = re.search("set ZOO_DATA_DIR=(.*?),", server.error())[1]
    for command in ("create /kept text", "get /kept"):
        assert server.serve().execute("zkCli.sh", *command.split())
        server.stop()


def test_the_log_of_zookeeper_is_not_left_behind(keepright, classpath):
    assert "/datalog" in instructions("VOLUME")[0]
    engine = Engine(keepright)
    data, logs = engine.volume(1000), engine.volume(1000)
    keys = f"dataDir={data}\ndataLogDir={logs}\nclientPort=2181\nadmin.enableServer=false\n"
    Path("zoo.cfg").write_text(keys)
    main = "org.apache.zookeeper.server.ZooKeeperServerMain"
    with background("java", "-cp", classpath, main, "zoo.cfg", log="zookeeper.log"):
        with connected("127.0.0.1:2181") as client:
            client.create("/kept", b"text")

    # Without the image, nothing but the snapshot shows that a log is missing.
    result = attempt(keepright, "server", f"-DdataDir={data}", timeout=30)
    assert result.returncode == 1 and "set dataLogDir" in result.stdout
    (data / "myid").write_text("1")
    before = sh(f"ls -lR {shlex.quote(str(data))}")
    assert "/datalog" in Container(engine, volumes={"/data": data}).error()
    assert sh(f"ls -lR {shlex.quote(str(data))}") == before

    server = Container(engine, volumes={"/data": data, "/datalog": logs}).serve()
    assert "text" in server.execute("zkCli.sh", "get", "/kept")
