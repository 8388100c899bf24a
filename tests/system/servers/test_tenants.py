"""Tests how an operator finds and stops a client that causes too much load."""

import json
import re
import urllib.error
import urllib.request

import pytest
from kazoo.client import KazooState
from kazoo.exceptions import NoAuthError, QuotaExceededError, SystemZookeeperError
from kazoo.security import make_digest_acl

from harness.clients import connected
from harness.process import attempt, eventually, output

pytestmark = pytest.mark.quick

SUPERUSER = "digest super:test"
SETTINGS = [
    "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
    "audit.enable=true",
]


def operate(servers, *words):
    return output(servers.binary, *words, "--auth", "-", input=SUPERUSER)


def is_denied(servers, *words):
    result = attempt(servers.binary, *words, "--auth", "-", input="digest super:wrong")
    return result.returncode == 1 and "superuser" in result.stdout


def top(servers):
    return json.loads(output(servers.binary, "top", servers.hosts, "--json", "--depth", "2"))


@pytest.mark.settings(*SETTINGS, "4lw.commands.whitelist=*", "minSessionTimeout=4000")
def test_an_operator_finds_limits_and_ends_a_session(servers, cleanup):
    follower = next(sid for sid in servers.ids if sid != servers.leader())
    host = servers.host(follower)
    quiet = cleanup.enter_context(connected(host))
    noisy = cleanup.enter_context(connected(host, 6, auth_data=[("digest", "batch:secret")]))
    states = []
    noisy.add_listener(states.append)
    session = hex(noisy.client_id[0])
    noisy.create("/noisy/state", ephemeral=True, makepath=True)
    noisy.get("/noisy", watch=print)

    limit = ["limit", "set", host, "digest:batch", "--writes=2"]
    assert is_denied(servers, *limit)
    assert re.search(r"digest:batch +- +2 +-$", operate(servers, *limit))

    # At this rate, twenty writes take longer than the session timeout.
    writes = [noisy.set_async("/noisy/state", bytes(1000)) for _ in range(500)]
    report = eventually(lambda: (it := top(servers))["subtrees"] and it, "a sample has a write")
    assert [it["name"] for it in report["subtrees"]] == ["/noisy", "/noisy/state"]
    expected = {"name": session, "identities": ["digest:batch"], "watches": 1, "ephemerals": 1}
    assert expected.items() <= report["sessions"][0].items()
    for _ in range(20):
        quiet.create("/quiet", sequence=True)
    writes[20].get(60)
    assert not writes[-1].ready()
    assert operate(servers, "limit", "remove", host, "digest:batch") == "there are no limits"
    assert [it.get(60).version for it in writes] == list(range(1, 501))
    assert states == []

    assert is_denied(servers, "end-session", host, session)
    operate(servers, "end-session", host, session)
    assert states[0] == KazooState.SUSPENDED and quiet.exists("/noisy/state") is None
    eventually(lambda: KazooState.LOST in states, "the client notices the end of its session")
    for result in ["failure", "success"]:
        assert f"operation=endSession\ttarget={session}\tresult={result}" in servers.log(follower)


@pytest.mark.settings(*SETTINGS)
def test_a_rate_delays_a_request_of_its_tenant_before_it_is_served(servers, cleanup):
    host = servers.host(1)
    owner, outsider, superuser = (
        cleanup.enter_context(connected(host, 40, auth_data=[("digest", secret)]))
        for secret in ["owner:secret", "outsider:secret", "super:test"]
    )
    owner.create("/storm", acl=[make_digest_acl("owner", "secret", all=True)])
    operate(servers, "limit", "set", host, "/storm", "--write-bytes=100")
    # At this rate, each of these writes would take ten seconds.
    for _ in range(100):
        superuser.set("/storm", bytes(1000))
        with pytest.raises(NoAuthError):
            outsider.set("/storm", bytes(1000))
    write = owner.set_async("/storm", bytes(1000))
    for _ in range(20):
        superuser.set("/", b"")
    assert superuser.exists("/storm").version == 100
    assert write.get(60).version == 101


def test_clients_keep_their_sessions_when_connections_are_shed(start_servers, cleanup):
    servers = start_servers([*SETTINGS, "admin.enableServer=true", "admin.serverPort=0"])
    port = eventually(lambda: re.search(r"AdminServer.* port=(\d+)", servers.log(1)), "it listens")
    url = f"http://127.0.0.1:{port[1]}"
    states = []
    for _ in range(4):
        cleanup.enter_context(connected(servers.host(1))).add_listener(states.append)

    assert is_denied(servers, "shed-connections", servers.host(1), "50")
    for headers, percentage, code in [({}, 50, "401"), ({"Authorization": SUPERUSER}, 101, "400")]:
        body = json.dumps({"percentage": percentage}).encode()
        request = urllib.request.Request(f"{url}/commands/shed", body, headers)
        with pytest.raises(urllib.error.HTTPError, match=code):
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request)
    assert operate(servers, "shed-connections", servers.host(1), "50") == "connections closed: 2"
    eventually(lambda: states.count(KazooState.CONNECTED) == 2, "the clients reconnect")
    assert sorted(states) == [KazooState.CONNECTED] * 2 + [KazooState.SUSPENDED] * 2
    assert "operation=shedConnections\tznode=/\tresult=invoked" in servers.log(1)


@pytest.mark.settings("enforceQuota=true", "4lw.commands.whitelist=mntr,conf,quor,busy")
def test_metrics_name_a_bounded_number_of_namespaces(servers, cleanup):
    client = cleanup.enter_context(connected(servers.host(1), auth_data=[("digest", "a:b")]))
    client.create("/team", b"abc")
    client.create("/zookeeper/quota/team/zookeeper_limits", b"countHardLimit=1", makepath=True)
    client.create("/zookeeper/quota/team/zookeeper_stats")
    client.get("/team")
    with pytest.raises(QuotaExceededError):
        client.create("/team/a")
    multi = client.transaction()
    multi.create("/innocent")
    multi.create("/team/a")
    multi.commit()
    expected = {
        "sum_team_write": "8",
        "sum_team_read": "76",
        "team_quota_exceeded_error": "2",
        "innocent_quota_exceeded_error": None,
        "team_quota_count_limit": "1",
        "team_quota_bytes_limit": "-1",
        "team_quota_count_usage": "1",
        "team_quota_bytes_usage": "3",
    }
    metrics = servers.metrics(1)
    assert {name: metrics.get(f"zk_{name}_per_namespace") for name in expected} == expected

    multi = client.transaction()
    for index in range(300):
        multi.create(f"/{index}")
    multi.create('/late "one"')
    for _ in range(300):
        multi.set_data('/late "one"', b"")
    multi.commit()
    counts = {
        match[1]: int(value)
        for name, value in servers.metrics(1).items()
        if (match := re.fullmatch("zk_cnt_(.*)_write_per_namespace", name))
    }
    assert len(counts) == 101 and counts["late.20.22one.22"] >= 200
    assert "identities" not in top(servers)["sessions"][0], "dump is not allowed"


@pytest.mark.settings("admission.memoryBytes=4194304")
def test_watches_and_identities_cannot_fill_the_memory(servers, cleanup):
    greedy, other = (cleanup.enter_context(connected(servers.host(1))) for _ in range(2))
    with pytest.raises(SystemZookeeperError):
        for number in range(200):
            greedy.exists(f"/{number:010000}", watch=id)
    other.create("/lock", ephemeral=True)
    assert other.exists("/lock", watch=id)
    assert "bytes of watches" in attempt(servers.binary, "status", servers.hosts).stdout

    def owners():
        return [it.get("server") for it in top(servers)["sessions"] if it["ephemerals"]]

    assert owners() == [1]
    greedy.add_auth("digest", "a" * 600_000)
    greedy.add_auth("digest", "a" * 600_000)
    assert "1 MiB of identities" not in servers.log(1)
    greedy.add_auth_async("digest", "b" * 600_000)
    eventually(lambda: "1 MiB of identities" in servers.log(1), "the connection is closed")
