"""Runs two ClickHouse servers with a replicated table, and inserts rows while the keepright leader
is killed and while a replica is down. Failed inserts are retried. ClickHouse deduplicates blocks
through keepright, so both replicas must contain each row once."""

import contextlib
import os
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request

from harness import packages
from harness.clients import connected
from harness.ensemble import Ensemble, free_ports
from harness.process import output
from harness.subtrees import bring_back

BLOCKS, ROWS = 60, 1000
LIMIT = 120

CONFIG = """<yandex>
  <logger><level>information</level><log>{home}/log</log><errorlog>{home}/errors</errorlog></logger>
  <listen_host>127.0.0.1</listen_host>
  <http_port>{http}</http_port><tcp_port>{tcp}</tcp_port>
  <interserver_http_host>127.0.0.1</interserver_http_host><interserver_http_port>{interserver}</interserver_http_port>
  <path>{home}/data/</path><tmp_path>{home}/tmp/</tmp_path>
  <users_config>{home}/users.xml</users_config>
  <default_profile>default</default_profile><default_database>default</default_database>
  <mark_cache_size>100000000</mark_cache_size>
  <zookeeper>{nodes}<session_timeout_ms>10000</session_timeout_ms></zookeeper>
  <macros><replica>{name}</replica></macros>
</yandex>"""

USERS = """<yandex>
  <profiles><default/></profiles>
  <users><default>
    <password></password><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota>
  </default></users>
  <quotas><default/></quotas>
</yandex>"""


class Replica:
    def __init__(self, servers, name):
        self.home = os.path.join(servers.dir, f"clickhouse-{name}")
        self.http, tcp, interserver = free_ports(3)
        os.makedirs(self.home)
        nodes = "".join(
            "<node><host>{}</host><port>{}</port></node>".format(*servers.host(sid).split(":"))
            for sid in servers.ids
        )
        with open(os.path.join(self.home, "config.xml"), "w") as file:
            file.write(
                CONFIG.format(
                    home=self.home,
                    http=self.http,
                    tcp=tcp,
                    interserver=interserver,
                    nodes=nodes,
                    name=name,
                )
            )
        with open(os.path.join(self.home, "users.xml"), "w") as file:
            file.write(USERS)
        self.start()

    def start(self):
        command = ["/usr/sbin/clickhouse-server", f"--config-file={self.home}/config.xml"]
        with open(os.path.join(self.home, "output"), "ab") as log:
            self.process = subprocess.Popen(
                command, cwd=self.home, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill(self):
        self.process.kill()
        self.process.wait(10)

    def ask(self, query, rows=""):
        """Run a query and return its result. Raises an exception if it fails."""
        address = f"http://127.0.0.1:{self.http}/?query={urllib.parse.quote(query)}"
        try:
            with urllib.request.urlopen(address, rows.encode(), 30) as response:
                return response.read().decode().strip()
        except urllib.error.HTTPError as error:
            raise OSError(error.read().decode()) from None

    def insist(self, query, rows=""):
        """Retry a query until it succeeds. Returns the result and the number of failures."""
        deadline = time.monotonic() + LIMIT
        failures = 0
        while True:
            try:
                return self.ask(query, rows), failures
            except OSError as error:
                assert time.monotonic() < deadline, f"{query}: {error}"
                failures += 1
                time.sleep(0.2)

    def expect(self, query, wanted):
        deadline = time.monotonic() + LIMIT
        while (found := self.insist(query)[0]) != wanted:
            assert time.monotonic() < deadline, f"{query}: {found}, not {wanted}"
            time.sleep(0.2)


def test_replicas(servers):
    packages.debian("clickhouse")
    a, b = both = [Replica(servers, name) for name in "ab"]
    try:
        for one in both:
            one.insist(
                "CREATE TABLE IF NOT EXISTS numbers (day Date, number UInt64) ENGINE = ReplicatedMergeTree('/tables/numbers', '{replica}') "
                "PARTITION BY day ORDER BY number"
            )
        a.insist("ALTER TABLE numbers ADD COLUMN note String DEFAULT 'none'")
        failures = 0
        for block in range(BLOCKS):
            if block == BLOCKS // 3:
                servers.kill_leader()
            if block == BLOCKS * 2 // 3:
                b.kill()
                print("  a replica is killed")
            to = a if block % 2 == 0 or b.process.poll() is not None else b
            rows = "".join(
                f"2026-01-0{block % 3 + 1}\t{block * ROWS + row}\n" for row in range(ROWS)
            )
            failures += to.insist("INSERT INTO numbers (day, number) FORMAT TabSeparated", rows)[1]
        print(f"  {BLOCKS} blocks are inserted; {failures} inserts were retried")
        b.start()
        a.insist("OPTIMIZE TABLE numbers PARTITION '2026-01-01' FINAL")
        count = BLOCKS * ROWS
        for one in both:
            one.expect(
                "SELECT count(), uniq(note), sum(number) FROM numbers",
                f"{count}\t1\t{count * (count - 1) // 2}",
            )
            one.expect(
                "SELECT is_readonly, total_replicas, active_replicas, queue_size FROM system.replicas",
                "0\t2\t2\t0",
            )
        print(f"  both replicas have {count} rows, each once")
    finally:
        for one in both:
            one.kill()


def test_a_table_replicates_again_after_its_znodes_are_brought_back(keepright):
    packages.debian("clickhouse")
    # As in ZooKeeper's sample configuration, there is no superuser.
    servers = Ensemble(keepright, lines=lambda sid: ["autopurge.snapRetainCount=3"])
    with servers.running(), contextlib.ExitStack() as cleanup:
        a, b = both = [Replica(servers, name) for name in "ab"]
        for one in both:
            cleanup.callback(one.kill)
            one.insist(
                "CREATE TABLE IF NOT EXISTS t (n UInt64) ENGINE = ReplicatedMergeTree('/tables/t', '{replica}') ORDER BY n"
            )
        a.insist("INSERT INTO t VALUES (1)")
        b.expect("SELECT sum(n) FROM t", "1")
        options = [f"--server={servers.host(1)}", f"--auth={servers.home(1)}/keepright.auth"]
        with connected(servers.host(1)) as careless:
            session = careless.client_id[0]
            careless.delete("/tables/t", recursive=True)
        for owner in bring_back([keepright, *options], "/tables/t", session):
            print(output(keepright, "end-session", owner, *options))
        a.insist("INSERT INTO t VALUES (2)")
        b.insist("INSERT INTO t VALUES (4)")
        for one in both:
            one.expect("SELECT sum(n) FROM t", "7")
