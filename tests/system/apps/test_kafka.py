"""Runs two Kafka brokers, and kills the keepright leader while a client creates topics and produces
records. The brokers must keep their registrations, their connections and their controller. At the
end, the controller stops, which shows that the other broker's watches have survived.

Another test deletes the topics' znodes by mistake, and imports them from the history."""

import contextlib
import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.security import Permissions
from survivors import START_LIMIT, Survivors

from harness.clients import connected
from harness.ensemble import Ensemble, free_ports
from harness.process import LIMIT, Program, eventually, run
from harness.realm import SERVICE
from harness.subtrees import bring_back

TRAFFIC = os.path.join(os.path.dirname(os.path.abspath(__file__)), "Traffic.java")
JAVA = ["java", "-XX:+UseSerialGC", "-Xmx512m"]
# A Java client reconnects within two seconds, so Kafka would have reacted within this time.
OBSERVATION_S = 3
PASSWORD = "store-password"


class Plain:
    """An installation without security."""

    def broker_settings(self, survivors):
        return {"zookeeper.connect": survivors.hosts}

    def java_options(self, number):
        return []

    def check(self, survivors):
        pass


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
            file.writelines(
                section.replace("Server", it, 1) for it in ["QuorumServer", "QuorumLearner"]
            )

    def create_key_store(self, name, kind, suffix):
        """Create a key with a self-signed certificate, and add that to the trust store."""
        path, certificate = f"{self.realm.dir}/{name}.{suffix}", f"{self.realm.dir}/{name}.crt"

        def keytool(action, store, kind, *options):
            common = [
                "-alias",
                name,
                "-keystore",
                store,
                "-storetype",
                kind,
                "-storepass",
                PASSWORD,
            ]
            run("keytool", action, *common, *options)

        subject = ["-dname", f"CN={name}", "-ext", "san=dns:localhost,ip:127.0.0.1"]
        keytool(
            "-genkeypair",
            path,
            kind,
            "-keyalg",
            "RSA",
            "-keysize",
            "2048",
            "-keypass",
            PASSWORD,
            *subject,
        )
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
        print("  the znodes belong to sasl:kafka, and other clients cannot change them")


def start_broker(survivors, installation, number, port):
    home = os.path.join(survivors.servers.dir, f"kafka-{number}")
    settings = {
        "broker.id": number,
        "listeners": f"PLAINTEXT://127.0.0.1:{port}",
        "log.dirs": home,
        **installation.broker_settings(survivors),
        "auto.create.topics.enable": "false",
        "log.cleaner.enable": "false",
    }
    with open(f"{home}.properties", "w") as file:
        file.writelines(f"{key}={value}\n" for key, value in settings.items())
    options = ["-Dlog4j2.level=INFO", *installation.java_options(number)]
    command = [*JAVA, *options, "kafka.Kafka", f"{home}.properties"]
    return survivors.spawn(command, f"{home}.log")


def controller(survivors):
    """Return the id of the broker that is the controller, or None."""
    try:
        return json.loads(survivors.client.retry(survivors.client.get, "/controller")[0])[
            "brokerid"
        ]
    except NoNodeError:
        return None


def check_contents(survivors, traffic):
    """Check that Kafka has each acknowledged topic and record."""
    topics, records = traffic.ask("check", r"^checked (\d+) topics and (\d+) records$").groups()
    expected = sorted(["records", *(f"topic-{number}" for number in range(int(topics)))])
    found = survivors.children("/brokers/topics")
    assert found == expected, f"{topics} topics were created, but the znodes are {found}"
    print(f"  all {topics} topics exist, and all {records} records were read once")


def start_brokers(survivors, installation, ports):
    processes = {
        number: start_broker(survivors, installation, number, port)
        for number, port in ports.items()
    }

    def are_registered():
        assert all(process.poll() is None for process in processes.values()), "a broker exited"
        return survivors.children("/brokers/ids") == ["1", "2"]

    eventually(are_registered, "both brokers are registered", START_LIMIT)
    return processes


def start_traffic(survivors, ports):
    traffic = Program([*JAVA, TRAFFIC, ",".join(f"127.0.0.1:{port}" for port in ports.values())])
    survivors.callback(traffic.end)
    traffic.expect("^ready$", START_LIMIT)
    return traffic


def brokers(servers, installation):
    with Survivors(servers) as survivors:
        ports = dict(zip([1, 2], free_ports(2)))
        processes = start_brokers(survivors, installation, ports)
        traffic = start_traffic(survivors, ports)
        first = controller(survivors)
        print(f"  two brokers are registered, and broker {first} is the controller")
        with survivors.unchanged(["/brokers/ids/1", "/brokers/ids/2", "/controller"]):
            traffic.ask("start", "^started$")
            survivors.kill_leader()
            time.sleep(OBSERVATION_S)
            check_contents(survivors, traffic)
        print("  the registrations, the connections and the controller are unchanged")
        installation.check(survivors)

        processes[first].terminate()
        processes.pop(first).wait(START_LIMIT)
        eventually(
            lambda: controller(survivors) in processes, "the other broker is the controller", LIMIT
        )
        print("  the controller stops, and the other broker replaces it")
        traffic.ask("start", "^started$")
        check_contents(survivors, traffic)


@pytest.fixture(autouse=True)
def kafka(solr, monkeypatch):
    directories = [
        "cross-dc-manager/lib",
        "modules/cross-dc/lib",
        "server/solr-webapp/webapp/WEB-INF/lib",
        "server/lib/ext",
    ]
    monkeypatch.setenv("CLASSPATH", ":".join(f"{solr}/{directory}/*" for directory in directories))


def test_plain(servers):
    brokers(servers, Plain())


def test_with_kerberos_acls_and_tls(realm, start_servers):
    """The configuration has only ZooKeeper's settings, and all keys are in Java key stores."""
    installation = Secure(realm)

    class SecureServers(Ensemble):
        def location(self, sid):
            """ZooKeeper accepts a peer only if its principal names a host in these lines."""
            return super().location(sid).replace("127.0.0.1", "localhost")

        def command(self, config):
            """Pass the options that ZooKeeper gets from JVMFLAGS."""
            return [*super().command(config), *installation.server_options]

    brokers(start_servers(installation.zoo_cfg, kind=SecureServers), installation)


@contextlib.contextmanager
def other_application(survivors):
    """Fill a queue during a block. No write may fail or be lost, and the session must survive."""
    stop = threading.Event()
    with connected(survivors.hosts) as client, ThreadPoolExecutor() as pool:

        def produce():
            entries = []
            while not stop.wait(0.02):
                entries.append(client.create("/other/queue/", sequence=True, makepath=True))
            return entries

        with survivors.unchanged([client.create("/other/owner", ephemeral=True, makepath=True)]):
            producer = pool.submit(produce)
            try:
                yield
            finally:
                stop.set()
            written = [os.path.basename(path) for path in producer.result()]
        assert written and sorted(client.get_children("/other/queue")) == written
        print(f"  the other application has its session and all {len(written)} writes")


def test_deleted_topics_are_brought_back(keepright, start_servers):
    servers = start_servers(["snapCount=100000"])
    with Survivors(servers) as survivors, other_application(survivors):
        ports = dict(zip([1, 2], free_ports(2)))
        processes = start_brokers(survivors, Plain(), ports)
        traffic = start_traffic(survivors, ports)
        traffic.ask("start", "^started$")
        check_contents(survivors, traffic)

        deleted = ["/brokers/topics", "/config", "/cluster"]
        with connected(servers.host(1)) as careless:
            session = careless.client_id[0]
            for path in deleted:
                careless.delete(path, recursive=True)
        options = [f"--server={servers.host(1)}", f"--auth={servers.home(1)}/keepright.auth"]
        with survivors.unchanged(["/brokers/ids/1", "/brokers/ids/2"]):
            for path in reversed(deleted):
                bring_back([keepright, *options], path, session)

        # The controller has lost its watch on the topics, and needs a new session to create one.
        owner = survivors.client.exists("/controller").ephemeralOwner
        run(keepright, "end-session", hex(owner % 2**64), *options)
        paths = ["/brokers/ids/1", "/brokers/ids/2", "/controller"]
        eventually(lambda: all(survivors.owners(paths).values()), "the broker is back", LIMIT)
        traffic.ask("start", "^started$")
        check_contents(survivors, traffic)

        # After a restart, the brokers know only what the znodes contain.
        for process in processes.values():
            process.terminate()
            process.wait(START_LIMIT)
        start_brokers(survivors, Plain(), ports)
        traffic.ask("start", "^started$")
        check_contents(survivors, traffic)
