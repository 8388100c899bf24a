"""Runs two Solr nodes with one replica each, and kills the keepright leader while a client indexes
documents. Solr 10 leaves and rejoins its cluster after every reconnect, so its live nodes remain
only if the surviving servers keep their connections. At the end, the shard leader stops, which
shows that the other node's watches have survived."""

import json
import os
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from survivors import START_LIMIT, Survivors

from harness.ensemble import free_ports
from harness.process import LIMIT, eventually

SHARD_LEADER = "/collections/books/leaders/shard1/leader"
# A Java client reconnects within two seconds, so Solr would have reacted within this time.
OBSERVATION_S = 5


class Node:
    """A Solr process with a home directory of its own."""

    def __init__(self, solr, survivors, number):
        self.port, stop_port = free_ports(2)
        self.name = f"127.0.0.1:{self.port}_solr"
        home = os.path.join(survivors.servers.dir, f"solr-{number}")
        os.mkdir(home)
        command = [os.path.join(solr, "bin", "solr"), "start", "--foreground", "--force"]
        command += ["--zk-host", survivors.hosts, "--port", str(self.port), "--solr-home", home]
        environment = {
            "SOLR_HOST_ADVERTISE": "127.0.0.1",
            "SOLR_LOGS_DIR": os.path.join(home, "logs"),
            "SOLR_PID_DIR": home,
            "SOLR_ULIMIT_CHECKS": "false",
            "STOP_PORT": str(stop_port),
            "GC_TUNE": "-XX:+UseSerialGC",
        }
        self.process = survivors.spawn(command, f"{home}.log", environment)

    def request(self, path, body=None):
        url = f"http://127.0.0.1:{self.port}/solr/{path}"
        data = body and json.dumps(body).encode()
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=START_LIMIT) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{url} returned {error.code}: {error.read()[:500]}") from None

    def is_healthy(self):
        assert self.process.poll() is None, f"{self.name} has exited"
        try:
            return self.request("admin/info/health")["status"] == "OK"
        except (AssertionError, OSError):
            return False

    def replicas(self):
        cluster = self.request("admin/collections?action=CLUSTERSTATUS")["cluster"]
        return cluster["collections"]["books"]["shards"]["shard1"]["replicas"].values()

    def shard_leader(self):
        leaders = (replica["node_name"] for replica in self.replicas() if replica.get("leader"))
        return next(leaders, None)

    def index(self, number):
        self.request("books/update", [{"id": str(number)}])

    def count(self):
        """Return the number of documents in this node's own replica."""
        self.request("books/update", {"commit": {"waitSearcher": True}})
        return self.request("books/select?q=*:*&rows=0&distrib=false")["response"]["numFound"]


def index_until(stop, nodes):
    """Index documents through both nodes without retries, and return their number."""
    count = 0
    while not stop.wait(0.02):
        nodes[count % len(nodes)].index(count)
        count += 1
    return count


def start_cluster(solr, survivors):
    nodes = [Node(solr, survivors, number) for number in range(2)]
    eventually(lambda: all(node.is_healthy() for node in nodes), "Solr is healthy", START_LIMIT)
    nodes[0].request("admin/collections?action=CREATE&name=books&numShards=1&replicationFactor=2")
    states = lambda: [replica["state"] for replica in nodes[0].replicas()]
    eventually(lambda: states() == ["active"] * 2, "both replicas are active", START_LIMIT)
    for node in nodes:
        node.index(0)
    print("  two nodes are live, and both replicas are active")
    return nodes


def test_live_nodes(solr, servers):
    with Survivors(servers) as survivors, ThreadPoolExecutor() as pool:
        nodes = start_cluster(solr, survivors)
        paths = [f"/live_nodes/{node.name}" for node in nodes]
        stop = threading.Event()
        with survivors.unchanged([*paths, "/overseer_elect/leader", SHARD_LEADER]):
            indexed = pool.submit(index_until, stop, nodes)
            try:
                stop.wait(1)
                survivors.kill_leader()
                stop.wait(OBSERVATION_S)
            finally:
                stop.set()
        print("  the live nodes, the overseer and the shard leader are unchanged")
        count = indexed.result(LIMIT)
        counts = [node.count() for node in nodes]
        assert counts == [count] * 2, (
            f"{count} documents were indexed, but the replicas have {counts}"
        )
        print(f"  no update failed, and both replicas have all {count} documents")

        name = nodes[0].shard_leader()
        other, leader = sorted(nodes, key=lambda node: node.name == name)
        leader.process.terminate()
        leader.process.wait(START_LIMIT)
        eventually(
            lambda: other.shard_leader() == other.name, "the other node leads the shard", LIMIT
        )
        other.index(count)
        assert other.count() == count + 1, "the new shard leader has lost documents"
        print("  the shard leader stops, and the other node replaces it")
