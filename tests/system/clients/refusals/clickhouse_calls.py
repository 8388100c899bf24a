"""The driver of ClickHouse's own client. ../test_refusals.py describes its interface."""

import os
import sys
from pathlib import Path

from chdb.session import Session

host, port = os.environ["HOSTS"].split(":")
Path("clickhouse.xml").write_text(f"""<clickhouse>
  <zookeeper><node><host>{host}</host><port>{port}</port></node></zookeeper>
  <keeper_map_path_prefix>/maps</keeper_map_path_prefix>
</clickhouse>""")
database = Session(f"clickhouse?config-file={Path('clickhouse.xml').resolve()}")
database.query("SET insert_keeper_max_retries = 3, insert_keeper_retry_initial_backoff_ms = 10")
database.query("CREATE TABLE map (id UInt8, text String) ENGINE = KeeperMap('/a') PRIMARY KEY id")


def count_sessions():
    # The first query replaces a session that has ended.
    database.query("SELECT * FROM map")
    return int(str(database.query("SELECT value FROM system.events WHERE event = 'ZooKeeperInit'")))


for root in sys.argv[1:]:
    before = count_sessions()
    try:
        # An insert is a multi. The proxy also finds the path in the data of a request.
        database.query(f"INSERT INTO map VALUES (1, '{root}/refused')")
        outcome = "silent"
    except RuntimeError:
        outcome = "error"
    print("=", root, outcome, "kept" if count_sessions() == before else "lost", flush=True)
database.close()
