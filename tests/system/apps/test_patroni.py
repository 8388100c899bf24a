"""Runs three PostgreSQL servers under Patroni, which elects the primary through keepright. The
primary must survive a keepright leader failure. After the primary is killed, its successor must
have every acknowledged row."""

import glob
import json
import os
import signal
import subprocess
import threading
import time
import urllib.request

import pytest

from harness import packages
from harness.ensemble import free_ports
from harness.process import eventually
from harness.runaway import SMALL_MEMORY, filled

NAMES = ["a", "b", "c"]
# Patroni replaces a primary after the session timeout, which is its `ttl`. The minimum is 20 s.
TTL = 20
LIMIT = 120


class Database:
    """One PostgreSQL server and its Patroni, which are started and killed together."""

    def __init__(self, servers, name):
        self.home = os.path.join(servers.dir, f"patroni-{name}")
        self.data = os.path.join(self.home, "data")
        self.port, self.rest = free_ports(2)
        self.name, self.process = name, None
        os.makedirs(self.home)
        user = {"username": "postgres", "password": "secret"}
        settings = {
            "scope": "trial",
            "name": name,
            "zookeeper": {"hosts": [servers.host(sid) for sid in servers.ids]},
            "restapi": {
                "listen": f"127.0.0.1:{self.rest}",
                "connect_address": f"127.0.0.1:{self.rest}",
            },
            "bootstrap": {
                "dcs": {
                    "ttl": TTL,
                    "loop_wait": 2,
                    "retry_timeout": 5,
                    "synchronous_mode": True,
                    "postgresql": {"use_pg_rewind": True},
                },
                "initdb": ["data-checksums", {"encoding": "UTF8"}],
            },
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}",
                "connect_address": f"127.0.0.1:{self.port}",
                "data_dir": self.data,
                "bin_dir": sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1],
                "authentication": {"superuser": user, "replication": user, "rewind": user},
                "pg_hba": [
                    "host all all 127.0.0.1/32 trust",
                    "host replication all 127.0.0.1/32 trust",
                ],
                "parameters": {"unix_socket_directories": "", "shared_buffers": "16MB"},
            },
        }
        with open(self.file("yml"), "w") as file:
            json.dump(settings, file)

    def file(self, kind):
        return os.path.join(self.home, f"patroni.{kind}")

    def start(self):
        command = [packages.python("patroni") / "patroni", self.file("yml")]
        if os.geteuid() == 0:
            # PostgreSQL refuses to run as root, so this namespace maps root to the user postgres.
            command = ["unshare", "--user", "--map-user=postgres", "--map-group=postgres", *command]
        with open(self.file("log"), "ab") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill(self):
        self.process.kill()
        self.process.wait(10)
        with open(os.path.join(self.data, "postmaster.pid")) as file:
            os.kill(int(file.readline()), signal.SIGKILL)

    def stop(self):
        if self.process.poll() is None:
            self.process.terminate()
            self.process.wait(60)


class Writer(threading.Thread):
    """Writes consecutive numbers to the current primary, and records the acknowledged ones."""

    def __init__(self, databases):
        super().__init__(daemon=True)
        self.address = {
            "host": ",".join("127.0.0.1" for _ in databases),
            "port": ",".join(str(one.port) for one in databases),
        }
        self.psycopg = packages.load("patroni", "psycopg")
        self.written, self.ended = [], False

    def connect(self):
        return self.psycopg.connect(
            **self.address,
            user="postgres",
            target_session_attrs="read-write",
            connect_timeout=3,
            autocommit=True,
        )

    def run(self):
        number = 0
        while not self.ended:
            try:
                with self.connect() as connection:
                    while not self.ended:
                        number += 1
                        connection.execute("INSERT INTO numbers VALUES (%s)", [number])
                        self.written.append(number)
                        time.sleep(0.01)
            except self.psycopg.Error:
                time.sleep(0.1)

    def expect_more(self):
        """Wait until another row has been written."""
        before = len(self.written)
        eventually(lambda: len(self.written) > before + 10, "rows are written", LIMIT)


def members(databases):
    """Return the role and state that Patroni reports for each member."""
    for one in databases:
        try:
            with urllib.request.urlopen(
                f"http://127.0.0.1:{one.rest}/cluster", timeout=5
            ) as response:
                return {
                    member["name"]: (member["role"], member["state"])
                    for member in json.load(response)["members"]
                }
        except (OSError, KeyError):
            continue
    return {}


def primary_with_replicas(databases):
    """Wait until all replicas follow the primary, one synchronously, and return its name."""

    def found():
        all_of_them = members(databases)
        roles = [role for role, state in all_of_them.values() if state in ("running", "streaming")]
        if len(roles) == len(NAMES) and "leader" in roles and "sync_standby" in roles:
            return next(name for name, (role, _) in all_of_them.items() if role == "leader")

    return eventually(found, "the databases form a cluster", LIMIT, interval=0.5)


@pytest.mark.settings(SMALL_MEMORY)
@pytest.mark.parametrize("is_full", [False, True], ids=["alone", "beside a runaway client"])
def test_failover(servers, cleanup, is_full):
    packages.debian("postgresql")
    databases = [Database(servers, name) for name in NAMES]
    writer = Writer(databases)
    try:
        for one in databases:
            one.start()
        primary = primary_with_replicas(databases)
        print(f"  {primary} is the primary")
        with writer.connect() as connection:
            connection.execute("CREATE TABLE numbers (number integer PRIMARY KEY)")
        writer.start()
        if is_full:
            cleanup.enter_context(filled(servers))
        writer.expect_more()

        servers.kill_leader()
        # Wait longer than the session timeout, so that a lost session would cause a failover.
        time.sleep(TTL + 5)
        assert primary_with_replicas(databases) == primary, "the primary has changed"
        writer.expect_more()
        print(f"  {primary} is still the primary")

        dead = next(one for one in databases if one.name == primary)
        dead.kill()
        print(f"  {primary} is killed")
        begun = time.monotonic()
        writer.expect_more()
        print(f"  rows are written again after {time.monotonic() - begun:.0f} s")
        dead.start()
        following = primary_with_replicas(databases)
        assert following != primary
        print(f"  {following} is the primary, and {primary} follows it")

        writer.ended = True
        writer.join(LIMIT)
        with writer.connect() as connection:
            kept = {number for (number,) in connection.execute("SELECT number FROM numbers")}
        lost = set(writer.written) - kept
        assert not lost, f"{len(lost)} of {len(writer.written)} rows are lost: {sorted(lost)[:10]}"
        print(f"  all {len(writer.written)} rows are there")
    finally:
        writer.ended = True
        for one in databases:
            one.stop()
