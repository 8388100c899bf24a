"""Tests client authentication: digest, the superuser, TLS certificates, SASL and enforcement."""

import os

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, InvalidACLError, NoAuthError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.security import make_acl, make_digest_acl

from harness import TLS
from harness.clients import close, connect, connected
from harness.ensemble import SUPERUSER, free_ports
from harness.process import LIMIT, attempt

# The subject of client.pem, as openssl and Java format it.
ANN = "CN=ann,OU=a\\+b,O=Acme\\, Inc.,C=DE"
JAAS = """
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_ann="secret"
    user_bob="other secret";
};
"""


def pem(name):
    return os.path.join(TLS, name)


@pytest.fixture
def jaas(tmp_path):
    """The setting that defines the SASL users."""
    (tmp_path / "jaas.conf").write_text(JAAS)
    return f"java.security.auth.login.config={tmp_path}/jaas.conf"


@pytest.fixture
def secure_ports():
    return free_ports(3)


@pytest.fixture
def ensemble(start_servers, jaas, secure_ports):
    lines = [
        SUPERUSER,
        jaas,
        "secureClientPortAddress=127.0.0.1",
        f"ssl.keyStore.location={TLS}/server.pem",
        f"ssl.trustStore.location={TLS}/ca.pem",
    ]
    return start_servers(lambda sid: [*lines, f"secureClientPort={secure_ports[sid - 1]}"])


def with_certificate(hosts, name, **options):
    return connect(
        hosts,
        use_ssl=True,
        ca=pem("ca.pem"),
        keyfile=name and pem(name),
        certfile=name and pem(name),
        **options,
    )


def with_sasl(hosts, user, password):
    options = {"mechanism": "DIGEST-MD5", "username": user, "password": password}
    client = connect(hosts, sasl_options=options)
    client.exists("/")  # A round trip waits for the authentication.
    return client


def test_digests(ensemble):
    hosts = ensemble.hosts
    ann = connect(hosts, auth_data=[("digest", "ann:secret")])
    anonymous = connect(hosts)
    ann.create("/digest", b"x", acl=[make_digest_acl("ann", "secret", all=True)])
    anonymous.sync("/digest")
    with pytest.raises(NoAuthError):
        anonymous.get("/digest")
    anonymous.add_auth("digest", "super:test")
    assert anonymous.get("/digest")[0] == b"x", "the superuser reads everything"
    with pytest.raises(AuthFailedError):
        ann.add_auth("kerberos", "x")
    ann.stop()
    ann = connect(hosts, auth_data=[("digest", "ann:secret")])
    ann.delete("/digest")
    ann.stop()
    anonymous.stop()


def test_certificates(ensemble, secure_ports):
    secure = ",".join(f"127.0.0.1:{port}" for port in secure_ports)
    ann = with_certificate(secure, "client.pem")
    other = with_certificate(secure, "server.pem")
    ann.create("/x509", b"x", acl=[make_acl("x509", ANN, all=True)])
    other.sync("/x509")
    with pytest.raises(NoAuthError):
        other.get("/x509")
    ann.create("/mine", acl=[make_acl("auth", "", all=True)])
    assert ann.get_acls("/mine")[0][0].id.id == ANN, (
        "auth stands for the subject of the certificate"
    )
    ann.set("/x509", b"y")
    big = bytes(900_000)
    ann.create("/big", big)
    assert other.sync("/big") and other.get("/big")[0] == big, "large data go through TLS"
    anonymous = connect(ensemble.hosts)
    with pytest.raises(NoAuthError):
        anonymous.get("/x509")
    for name in ["untrusted.pem", "untrusted-v1.pem", None]:
        with pytest.raises(KazooTimeoutError):
            with_certificate(secure, name, wait=3)
    with pytest.raises(KazooTimeoutError):
        KazooClient(hosts=secure).start(timeout=3)
    for path in ["/big", "/mine", "/x509"]:
        ann.delete(path)
    for client in (ann, other, anonymous):
        client.stop()


def test_sasl(ensemble):
    hosts = ensemble.hosts
    ann = with_sasl(hosts, "ann", "secret")
    bob = with_sasl(hosts, "bob", "other secret")
    ann.create("/sasl", b"x", acl=[make_acl("sasl", "ann", all=True)])
    bob.sync("/sasl")
    with pytest.raises(NoAuthError):
        bob.get("/sasl")
    assert ann.get("/sasl")[0] == b"x", "a SASL user is known by its name"
    with pytest.raises(InvalidACLError):
        ann.create("/bad", acl=[make_acl("sasl", "a@b@c", all=True)])
    for user, password in [("ann", "guess"), ("eve", "secret"), ("ann", "")]:
        with pytest.raises(AuthFailedError):
            with_sasl(hosts, user, password)
    ann.delete("/sasl")
    ann.stop()
    bob.stop()


def test_session_passwords(ensemble):
    client = connect(ensemble.host(1))
    client.create("/own", ephemeral=True)
    session, password = client.client_id

    def resume(password):
        return connect(ensemble.host(2), client_id=(session, password))

    thief = resume(bytes(16))
    assert thief.client_id[0] != session, "a session cannot be resumed without its password"
    thief.stop()
    heir = resume(password)
    assert heir.client_id[0] == session, "its password opens a session at every server"
    assert heir.exists("/own"), "and its ephemerals are there"
    close(heir, client)


def test_required_sasl(start_servers, jaas):
    server = start_servers([jaas, "sessionRequireClientSASLAuth=true"], count=1)
    with connected(server.hosts) as anonymous, pytest.raises(Exception):
        anonymous.get("/")
    ann = with_sasl(server.hosts, "ann", "secret")
    assert ann.get_children("/") == ["zookeeper"]
    ann.stop()


def test_java_reports_a_wrong_password(start_servers, jaas, classpath, tmp_path):
    server = start_servers([jaas, "sessionRequireClientSASLAuth=true"], count=1)
    module = "org.apache.zookeeper.server.auth.DigestLoginModule"
    login = tmp_path / "client.conf"
    login.write_text(f'Client {{ {module} required username="ann" password="guess"; }};')
    options = [f"-Djava.security.auth.login.config={login}", "-Dzookeeper.fips-mode=false"]
    source = os.path.join(os.path.dirname(__file__), "WhoAmI.java")
    result = attempt("java", *options, "-cp", classpath, source, input=server.hosts, timeout=LIMIT)
    assert "KeeperException$AuthFailedException" in result.stdout
