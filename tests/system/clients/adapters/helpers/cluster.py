"""Replaces the module with which ClickHouse's tests start containers. Each test file gets one
keepright server in place of ClickHouse Keeper, and one Apache ZooKeeper server."""

import os
import shutil
import subprocess
import tempfile

from kazoo.client import KazooClient

from harness.ensemble import free_ports, zookeeper_command

# The tests use a fixed port, so listen on an otherwise unused loopback address.
KEEPER = ("127.0.9.1", 9181)
# The password of the tests' superuser is `admin`.
SUPERUSER = "DigestAuthenticationProvider.superDigest=super:xQJmxLMiHGwaqBvst5y6rkB6HQs="


class Server:
    """A server with a directory of its own."""

    def __init__(self, command, address):
        self.command, self.hosts = command, "%s:%d" % address
        self.dir = tempfile.mkdtemp(prefix="keeper-tests-")
        self.process = None
        with open(os.path.join(self.dir, "zoo.cfg"), "w") as file:
            file.write(
                f"dataDir={self.dir}/data\nclientPort={address[1]}\nclientPortAddress={address[0]}\nadmin.enableServer=false\nmaxClientCnxns=0\n{SUPERUSER}\n"
            )

    def start(self):
        with open(os.path.join(self.dir, "log"), "ab") as log:
            self.process = subprocess.Popen(
                [*self.command, f"{self.dir}/zoo.cfg"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        client = self.client(60)
        client.stop()
        client.close()

    def client(self, timeout_s=15):
        client = KazooClient(hosts=self.hosts, timeout=30.0)
        client.start(timeout_s)
        return client

    def stop(self):
        if self.process:
            self.process.terminate()
            self.process.wait(20)

    def restart_clickhouse(self, kill=False):
        """Restart the server. The tests call the method by this name."""
        if kill:
            self.process.kill()
        self.stop()
        self.start()


class ClickHouseCluster:
    def __init__(self, _test, **_options):
        java = zookeeper_command("3.9")
        self.keepright = Server([os.environ["KEEPRIGHT"], "server", "--config"], KEEPER)
        self.zookeeper = Server(java, ("127.0.0.1", free_ports(1)[0]))

    def add_instance(self, _name, **_options):
        return self.keepright

    def start(self):
        self.zookeeper.start()
        self.keepright.start()

    def shutdown(self):
        for server in [self.keepright, self.zookeeper]:
            server.stop()
            shutil.rmtree(server.dir)

    def get_instance_ip(self, _name):
        return KEEPER[0]

    def get_kazoo_client(self, _name):
        return self.zookeeper.client()
