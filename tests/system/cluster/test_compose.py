"""Runs deploy/compose.yaml on a real Docker engine, and disturbs its containers."""

from urllib.request import urlopen

from kube import needs_cluster

from harness import ROOT
from harness.clients import connected
from harness.process import attempt, eventually, sh
from harness.subtrees import bring_back

pytestmark = needs_cluster

COMPOSE = "docker-compose"
FAULTS = [
    f"{COMPOSE} kill zoo3",
    # The two containers exchange their addresses.
    f"{COMPOSE} stop zoo2 zoo3 && docker start keepright-zoo3-1 keepright-zoo2-1",
    f"{COMPOSE} down",
    f"{COMPOSE} rm --stop --force zoo3 && docker volume rm keepright_zoo3",
]


def test_compose(keepright, monkeypatch, cleanup):
    monkeypatch.setenv("COMPOSE_FILE", str(ROOT / "deploy/compose.yaml"))
    cleanup.callback(sh, f"{COMPOSE} down --volumes")
    sh(f"{COMPOSE} up --wait")
    for program in ([keepright], [COMPOSE, "exec", "-T", "zoo2", "keepright"]):
        status = lambda: attempt(*program, "status").stdout
        eventually(lambda: "all 3 servers are healthy" in status(), f"{program} finds all servers")

    written = {"zookeeper"}
    for fault in FAULTS:
        with connected("127.0.0.1:2181") as client:
            written.add(client.create("/n-", sequence=True)[1:])
        sh(f"{fault} && {COMPOSE} up --wait")
        for port in (2181, 2182, 2183):
            with connected(f"127.0.0.1:{port}") as client:
                client.sync("/")
                assert set(client.get_children("/")) == written, fault
    assert min(written).encode() in urlopen("http://localhost:8080/znodes.json?path=/").read()

    with connected("127.0.0.1:2182") as application:
        application.create("/app/table", b"kept", makepath=True)
        application.create("/app/offset", b"0")
        with connected("127.0.0.1:2183") as careless:
            careless.delete("/app/table")
            session = careless.client_id[0]
        application.set("/app/offset", b"58")
        tool = [COMPOSE, "exec", "-T", "zoo1", "keepright", "--auth=/data/keepright.auth"]
        bring_back(tool, "/app", session)
        application.sync("/app")
        assert [application.get(f"/app/{it}")[0] for it in ("table", "offset")] == [b"kept", b"58"]

    sh(f"{COMPOSE} kill zoo3")
    assert "server 3: no answer" in attempt(keepright, "status").stdout
