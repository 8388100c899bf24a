"""Runs the scenario of `brokers.py` with Kerberos, ACLs and TLS.

The configuration contains only ZooKeeper's settings. The brokers and servers use Java key stores.
"""

import sys

from brokers import brokers
from ensemble import free_ports
from kazoo.exceptions import NoAuthError
from kazoo.security import Permissions
from program import Servers, with_servers
from realm import SERVICE, Realm, run

PASSWORD = "store-password"


class Secure:
    """The principals, key stores and settings of a secured installation."""

    def __init__(self, realm):
        self.realm, self.ports = realm, dict(zip([1, 2, 3], free_ports(3)))
        realm.add(SERVICE, "kafka/node1", "kafka/node2")
        self.trust_store = f"{realm.dir}/trust.jks"
        self.broker_store = self.create_key_store("kafka", "JKS", "jks")
        store = self.create_key_store("zookeeper", "PKCS12", "p12")
        self.server_stores = {"keyStore": store, "trustStore": self.trust_store}
        # As in ZooKeeper's guide, the same file has the sections for SASL between servers.
        self.server_options = realm.java_options("Server", SERVICE)
        jaas = self.server_options[0].partition("=")[2]
        with open(jaas, "r+") as file:
            section = file.read()
            file.writelines(section.replace("Server", it, 1) for it in ["QuorumServer", "QuorumLearner"])

    def create_key_store(self, name, kind, suffix):
        """Create a key with a self-signed certificate, and add that to the trust store."""
        path, certificate = f"{self.realm.dir}/{name}.{suffix}", f"{self.realm.dir}/{name}.crt"

        def keytool(action, store, kind, *options):
            common = ["-alias", name, "-keystore", store, "-storetype", kind, "-storepass", PASSWORD]
            run("keytool", action, *common, *options)

        subject = ["-dname", f"CN={name}", "-ext", "san=dns:localhost,ip:127.0.0.1"]
        keytool("-genkeypair", path, kind, "-keyalg", "RSA", "-keysize", "2048", "-keypass", PASSWORD, *subject)
        keytool("-exportcert", path, kind, "-rfc", "-file", certificate)
        keytool("-importcert", self.trust_store, "JKS", "-file", certificate, "-noprompt")
        return path

    def zoo_cfg(self, sid):
        stores = [
            f"{prefix}.{store}.{setting}"
            for prefix in ["ssl", "ssl.quorum"]
            for store, path in self.server_stores.items()
            for setting in [f"location={path}", f"password={PASSWORD}"]
        ]
        return [
            "4lw.commands.whitelist=srvr,cons",
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            f"secureClientPort={self.ports[sid]}",
            "secureClientPortAddress=127.0.0.1",
            "sslQuorum=true",
            *stores,
            "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            "kerberos.removeHostFromPrincipal=true",
            "kerberos.removeRealmFromPrincipal=true",
            "quorum.auth.enableSasl=true",
            "quorum.auth.learnerRequireSasl=true",
            "quorum.auth.serverRequireSasl=true",
            f"quorum.auth.kerberos.servicePrincipal={SERVICE}",
        ]

    def broker_settings(self, survivors):
        followers = [port for sid, port in self.ports.items() if sid != survivors.leader]
        return {
            "zookeeper.connect": ",".join(f"127.0.0.1:{port}" for port in followers),
            "zookeeper.set.acl": "true",
            "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
            "zookeeper.ssl.client.enable": "true",
            "zookeeper.ssl.keystore.location": self.broker_store,
            "zookeeper.ssl.keystore.password": PASSWORD,
            "zookeeper.ssl.truststore.location": self.trust_store,
            "zookeeper.ssl.truststore.password": PASSWORD,
        }

    def java_options(self, number):
        return self.realm.java_options("Client", f"kafka/node{number}")

    def check(self, survivors):
        """Check that only the brokers' Kerberos and TLS identities can change their znodes."""
        expected = {
            ("sasl", "kafka", Permissions.ALL),
            ("x509", "CN=kafka", Permissions.ALL),
            ("world", "anyone", Permissions.READ),
        }
        for path in ["/brokers/ids/1", "/brokers/ids/2", "/controller", "/brokers/topics/topic-0"]:
            acl, _ = survivors.client.get_acls(path)
            found = {(entry.id.scheme, entry.id.id, entry.perms) for entry in acl}
            assert found == expected, f"the ACL of {path} is {found}"
            try:
                survivors.client.set(path, b"")
            except NoAuthError:
                continue
            raise AssertionError(f"an anonymous client has changed {path}")
        print("  the znodes belong to sasl:kafka, and other clients cannot change them", flush=True)


def main(program):
    with Realm() as realm:
        installation = Secure(realm)

        class SecureServers(Servers):
            def location(self, sid):
                """ZooKeeper accepts a peer only if its principal names a host in these lines."""
                return super().location(sid).replace("127.0.0.1", "localhost")

            def command(self, config):
                """Pass the options that ZooKeeper gets from JVMFLAGS."""
                return [*super().command(config), *installation.server_options]

        with_servers(program, lambda it: brokers(it, installation), installation.zoo_cfg, SecureServers)


main(sys.argv[1])
