"""Logs in with real Kerberos clients at three servers that map principals in different ways."""

import base64
import importlib
import os
import re
import socket
import struct
import subprocess
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl

from harness import TLS, packages
from harness.clients import connected
from harness.process import LIMIT, Program, eventually, output, run
from harness.realm import AES_TYPES, REALM, SERVICE, TRUSTED_REALM

HERE = os.path.dirname(os.path.abspath(__file__))
NO_AUTH, AUTH_FAILED, AUTH_REQUIRED = -102, -115, -124
OPERATOR, PARTNER = "operator/admin", f"ann@{TRUSTED_REALM}"
# Server 1 has the default names and TLS. Server 2 shortens names, and server 3
# requires a login.
SETTINGS = {
    1: [
        f"superUser.1={OPERATOR}@{REALM}",
        "client.portUnification=true",
        f"ssl.keyStore.location={TLS}/server.pem",
        f"ssl.trustStore.location={TLS}/ca.pem",
    ],
    2: [
        "kerberos.removeHostFromPrincipal=true",
        "kerberos.removeRealmFromPrincipal=true",
        r"security.auth_to_local=RULE:[2:$1@$0](hbase@EXAMPLE\\.ORG)s/.*/hb/ DEFAULT",
    ],
    3: ["sessionRequireClientSASLAuth=true"],
}


@pytest.fixture
def servers(realm, start_servers):
    packages.load("kerberos", "kerberos")
    # kazoo's SASL library looks for that module only when it is loaded.
    importlib.reload(importlib.import_module("puresasl.mechanisms"))
    realm.add(SERVICE, "web/localhost", "ann", "hbase/node1", OPERATOR, PARTNER)
    common = [
        "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        f"java.security.auth.login.config={realm.jaas('Server', SERVICE)}",
    ]
    return start_servers(lambda sid: common + SETTINGS[sid])


def address(servers, sid):
    """Return the address of a server with the host name of its principal."""
    return f"localhost:{servers.client_ports[sid]}"


def kazoo(servers, sid, logs_in=True):
    options = {"mechanism": "GSSAPI", "service": "zookeeper", "principal": None}
    return connected(address(servers, sid), sasl_options=options if logs_in else None)


def kazoo_user(servers, sid):
    """Log in, and return the user name. In an ACL, the scheme `auth` stands for it."""
    with kazoo(servers, sid) as client:
        acl = [make_acl("auth", "", all=True)]
        path = client.create("/user-", acl=acl, ephemeral=True, sequence=True)
        ((_, (scheme, user)),) = client.get_acls(path)[0]
        assert scheme == "sasl", scheme
        return user


def first_token(service=SERVICE):
    kerberos = packages.load("kerberos", "kerberos")
    _, context = kerberos.authGSSClientInit(service.replace("/", "@"))
    kerberos.authGSSClientStep(context, "")
    return base64.b64decode(kerberos.authGSSClientResponse(context))


def send_token(servers, sid, token):
    """Send a SASL token in a new session, and return the error code of the reply."""
    with socket.create_connection(("127.0.0.1", servers.client_ports[sid]), LIMIT) as connection:
        with connection.makefile("rb") as replies:

            def call(message):
                connection.sendall(struct.pack(">i", len(message)) + message)
                return replies.read(struct.unpack(">i", replies.read(4))[0])

            call(struct.pack(">iqiqi16x", 0, 0, 10_000, 0, 16))
            reply = call(struct.pack(">iii", 1, 102, len(token)) + token)
            return struct.unpack_from(">iqi", reply)[2]


def expect(what, found, expected):
    assert found == expected, f"{what}: {found!r} instead of {expected!r}"
    print(f"  {what}: {found}")


def expect_rejection(servers, sid, token, code, cause):
    """Check that the server rejects a token, and logs one line with the cause."""

    def failures():
        with open(os.path.join(servers.home(sid), "log")) as log:
            return [line for line in log if "SASL authentication failed" in line]

    before = len(failures())
    expect(cause, send_token(servers, sid, token), code)
    lines = eventually(lambda: failures()[before:], "the failure is logged")
    assert len(lines) == 1 and cause in lines[0], lines


def create_private_znode(realm, servers):
    realm.kinit("ann")
    with kazoo(servers, 1) as client:
        client.create("/private", b"secret", acl=[make_acl("auth", "", all=True)])


def test_names_and_acls(realm, servers):
    for principal, sid, user in [
        ("ann", 1, f"ann@{REALM}"),
        ("ann", 2, "ann"),
        ("ann", 3, f"ann@{REALM}"),
        ("hbase/node1", 1, f"hbase/node1@{REALM}"),
        ("hbase/node1", 2, "hb"),
        (PARTNER, 2, PARTNER),
    ]:
        realm.kinit(principal)
        expect(f"kazoo as {principal} on server {sid}", kazoo_user(servers, sid), user)
    create_private_znode(realm, servers)
    for principal, may_read in [("ann", True), (OPERATOR, True), (PARTNER, False), (None, False)]:
        realm.kinit(principal or "ann")
        with kazoo(servers, 1, logs_in=bool(principal)) as client:
            try:
                has_read = client.get("/private")[0] == b"secret"
            except NoAuthError:
                has_read = False
        expect(f"{principal or 'an anonymous client'} can read ann's znode", has_read, may_read)


def test_rejections(realm, servers):
    realm.kinit("ann")
    token = first_token()
    expect("a fresh token", send_token(servers, 1, token), 0)
    expect_rejection(servers, 1, token, AUTH_FAILED, "replay")
    expect_rejection(servers, 1, first_token("web/localhost"), AUTH_FAILED, "wrong service")
    expect_rejection(servers, 1, b"", AUTH_FAILED, "does not use Kerberos")
    expect_rejection(servers, 3, b"", AUTH_REQUIRED, "does not use Kerberos")


def test_rotation_and_encryption_types(realm, servers):
    """Replace the server's key with one of each type, and log in with each client."""
    jars = os.environ.get("ZOOKEEPER_CLASSPATH") or packages.zookeeper("3.8")
    run("javac", "-cp", jars, "-d", realm.dir, f"{HERE}/WhoAmI.java")
    keytab = realm.keytab(SERVICE)
    realm.kinit("ann")
    old_token = first_token()
    realm.admin("cpw", "-randkey", SERVICE)
    realm.kinit("ann")
    expect_rejection(servers, 1, first_token(), AUTH_FAILED, "unknown key version")
    realm.admin("ktadd", "-k", keytab, SERVICE)
    expect("a ticket with the previous key", send_token(servers, 1, old_token), 0)
    for kind in AES_TYPES:
        realm.admin("ktadd", "-k", keytab, "-e", kind, SERVICE)
        realm.admin("ktremove", "-k", keytab, SERVICE, "old")
        for principal in (SERVICE, f"krbtgt/{REALM}"):
            realm.admin("setstr", principal, "session_enctypes", kind)
        realm.kinit("ann")
        expect(f"the shell with {kind}", shell_user(servers, address(servers, 3)), f"ann@{REALM}")
        expect(f"kazoo with {kind}", kazoo_user(servers, 3), f"ann@{REALM}")
        assert f"{kind}, {kind}" in output("klist", "-e").split(SERVICE)[-1], output("klist", "-e")
        options = ["-XX:TieredStopAtLevel=1", *realm.java_options("Client", "ann")]
        java = Program(["java", *options, "-cp", f"{realm.dir}:{jars}", "WhoAmI"])
        try:
            user = java.ask(address(servers, 3), r"^user (.*)\n").group(1)
        finally:
            java.end()
        expect(f"Java with {kind}", user, f"ann@{REALM}")
    expect_rejection(servers, 2, old_token, AUTH_FAILED, "unknown key version")


def tool(servers, *arguments):
    """Run a keepright command, and return its exit code and its output."""
    result = subprocess.run(
        [servers.binary, *arguments], capture_output=True, text=True, timeout=LIMIT
    )
    return result.returncode, (result.stdout + result.stderr).strip()


def shell_user(servers, host, *options):
    code, output = tool(servers, "shell", "--kerberos", *options, host, "whoami")
    assert code == 0, output
    return re.search(r"sasl: (.*)", output).group(1)


def test_tools(realm, servers):
    host = address(servers, 3)
    for principal, user in [(PARTNER, PARTNER), ("ann", f"ann@{REALM}")]:
        realm.kinit(principal)
        expect(f"the shell as {principal}", shell_user(servers, host), user)
    named = shell_user(servers, servers.host(3), "--kerberos-service", SERVICE)
    expect("the shell with --kerberos-service", named, f"ann@{REALM}")
    _, output = tool(
        servers, "status", "--kerberos", ",".join(address(servers, it) for it in servers.ids)
    )
    expect("status", sorted(re.findall(r"^\d +(\w+)", output, re.M)), ["follower"] * 2 + ["leader"])
    expect(
        "bench", tool(servers, "bench", "--kerberos", host, "--seconds", "1", "--rate", "10")[0], 0
    )
    for options, message in [
        ([servers.host(3)], "the KDC does not know this principal"),
        (["--kerberos-service", "web", host], "the server rejected the Kerberos login"),
    ]:
        code, output = tool(servers, "shell", "--kerberos", "--timeout", "3", *options, "ls", "/")
        assert code == 1 and message in output, output
        print(f"  {output}")


def test_backup(realm, servers):
    url, file = (
        f"--server=localhost:{servers.client_ports[1]}",
        os.path.join(realm.dir, "backup.tar.gz"),
    )
    for principal, code in [("ann", 1), (OPERATOR, 0)]:
        realm.kinit(principal)
        expect(
            f"the exit code of a backup as {principal}",
            tool(servers, "backup", "--kerberos", url, file)[0],
            code,
        )


def build_c_client(directory):
    """Build ZooKeeper's C command line with SASL and TLS, because Debian's binary has neither."""
    # A private copy of the package lists leaves the system's configuration unchanged.
    (directory / "lists/partial").mkdir(parents=True)
    (directory / "sources").mkdir()
    sources = Path("/etc/apt/sources.list.d/debian.sources").read_text()
    (directory / "sources/debian.sources").write_text(
        sources.replace("Types: deb\n", "Types: deb-src\n")
    )
    apt = [
        "apt-get",
        "-qq",
        "-oDir::Etc::SourceList=/dev/null",
        "-oAPT::Sandbox::User=root",
        f"-oDir::Etc::SourceParts={directory}/sources",
        f"-oDir::State::Lists={directory}/lists",
        f"-oDir::Cache={directory}",
    ]
    run(*apt, "update")
    run(*apt, "source", "--download-only", "zookeeper", cwd=directory)
    run("tar", "-xf", *directory.glob("*.orig.tar.?z"), "--strip-components=1", cwd=directory)

    source = directory / "zookeeper-client/zookeeper-client-c"
    (source / "generated").mkdir(exist_ok=True)
    compiler = ["java", "-cp", packages.zookeeper("3.8"), "org.apache.jute.compiler.generated.Rcc"]
    jute = directory / "zookeeper-jute/src/main/resources/zookeeper.jute"
    run(*compiler, "-l", "c", jute, cwd=source / "generated")
    # Version 3.8.0 calls FIPS_mode for a log line, and OpenSSL 3 no longer has that function.
    flags = ["-DWANT_CPPUNIT=OFF", '-DCMAKE_C_FLAGS=-D"FIPS_mode()=0"']
    run("cmake", "-S", source, "-B", directory, *flags)
    run("make", "-C", directory, "cli")


def test_c_client(realm, servers):
    """Read ann's znode with the C client, which cannot combine SASL with TLS (ZOOKEEPER-3482)."""
    packages.debian("c-sasl")
    cli = packages.cached("c-client", "Debian's source", build_c_client) / "cli"
    create_private_znode(realm, servers)
    login = ["--host", address(servers, 3), "--mechlist", "GSSAPI", "--server-fqdn", "localhost"]
    tls = [
        "--host",
        address(servers, 1),
        "--ssl",
        f"{TLS}/ca.pem,{TLS}/client.pem,{TLS}/client.pem,none",
    ]
    for name, options, code in [("ann", login, 0), (PARTNER, login, NO_AUTH), (None, tls, NO_AUTH)]:
        realm.kinit(name or "ann")
        client = Program([cli, *options])
        try:
            client.expect("Got a new session id")
            # Several responses at once show whether the client reads all of its TLS records.
            client.send_line("\n".join(["get /private"] * 10))
            codes = {int(client.expect(r"/private: rc = (-?\d+)").group(1)) for _ in range(10)}
        finally:
            client.end()
        expect(f"the C client with {name or 'a TLS certificate'}", codes, {code})


def test_without_kdc(realm, servers):
    realm.kinit("ann")
    first_token()  # This caches a ticket for the service.
    realm.stop_kdc()
    servers.kill(3)
    servers.start(3)
    servers.wait_serving()
    expect("kazoo after a restart without the KDC", kazoo_user(servers, 3), f"ann@{REALM}")
