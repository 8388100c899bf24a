"""Runs ClickHouse with keepright configured as its ClickHouse Keeper, and inserts rows while the
leader is killed. A proxy counts the operations that ZooKeeper does not have.

A ReplicatedMergeTree is only created and dropped, because this build of ClickHouse has no
interserver port, which it needs to insert into such a table."""

import collections
import os
import re

import pytest

from harness import packages
from harness.proxy import Proxy

OPERATIONS = {
    500: "FilteredList",
    501: "CheckNotExists",
    502: "CreateIfNotExists",
    503: "RemoveRecursive",
    504: "CheckStat",
    505: "TryRemove",
    506: "FilteredListWithStatsAndData",
    507: "ListRecursive",
}
# The header of an operation in a multi: its opcode, a false end marker and no error.
PART = re.compile(rb"\x00\x00\x01([\xf4-\xfb])\x00\xff\xff\xff\xff")
ROWS = 60

CONFIG = """<clickhouse>
  <logger><level>information</level><log>{home}/log</log></logger>
  <zookeeper>{nodes}<session_timeout_ms>10000</session_timeout_ms></zookeeper>
  <keeper_map_path_prefix>/maps</keeper_map_path_prefix>
</clickhouse>"""


class CountingProxy(Proxy):
    """A proxy for one keepright server that counts requests by opcode."""

    counts = collections.Counter()

    def filters(self):
        return self.count, bytes

    def count(self, message):
        opcodes = [int.from_bytes(message[4:8], "big")]
        opcodes += [256 + part[0] for part in PART.findall(message)]
        self.counts.update(OPERATIONS[opcode] for opcode in opcodes if opcode in OPERATIONS)
        return message


@pytest.mark.settings("keeper.operations=true")
def test_tables(servers):
    chdb = packages.load("clickhouse", "chdb.session")
    home = os.path.join(servers.dir, "clickhouse")
    os.makedirs(home)
    proxies = [CountingProxy(port) for port in servers.client_ports.values()]
    nodes = "".join(
        f"<node><host>127.0.0.1</host><port>{proxy.port}</port></node>" for proxy in proxies
    )
    config = os.path.join(home, "config.xml")
    with open(config, "w") as file:
        file.write(CONFIG.format(home=home, nodes=nodes))
    with chdb.Session(f"{home}/data?config-file={config}") as session:

        def ask(query):
            return str(session.query(query, "CSV")).strip()

        ask(
            "CREATE TABLE map (key UInt32, value String) ENGINE = KeeperMap('/map') PRIMARY KEY key"
        )
        for row in range(ROWS):
            if row == ROWS // 3:
                servers.kill_leader()
            ask(f"INSERT INTO map VALUES ({row}, 'row {row}')")
        ask("ALTER TABLE map UPDATE value = 'changed' WHERE key < 10")
        ask("DELETE FROM map WHERE key >= 50")
        found = ask("SELECT count(), sum(key), countIf(value = 'changed') FROM map")
        assert found == "50,1225,10", found
        assert ask("SELECT value FROM map WHERE key = 20") == '"row 20"'
        # One multiRead of these rows would exceed jute.maxbuffer.
        for first in range(100, 30_100, 3000):
            ask(f"INSERT INTO map SELECT number, 'x' FROM numbers({first}, 3000)")
        assert ask("SELECT count() FROM map SETTINGS keeper_max_retries = 2") == "30050"
        ask(
            "CREATE TABLE parts (key UInt32) ENGINE = ReplicatedMergeTree('/parts', 'one') ORDER BY key"
        )
        for table in ("map", "parts"):
            ask(f"DROP TABLE {table} SYNC")
    print(
        "  ClickHouse has asked for",
        ", ".join(f"{name} ({count})" for name, count in sorted(CountingProxy.counts.items())),
    )
    missing = {"CreateIfNotExists", "RemoveRecursive"} - set(CountingProxy.counts)
    assert not missing, f"never asked for: {missing}"
