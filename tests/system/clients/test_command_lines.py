"""Runs the same scenario in the Java command line, the C command line and zk-shell."""

import base64
import hashlib
import os
import re
import subprocess
import time

import pytest

from harness import packages
from harness.ensemble import SUPERUSER
from harness.process import Program, eventually, output

reconfigurable = pytest.mark.settings("reconfigEnabled=true", SUPERUSER)


@pytest.fixture
def zkcli():
    if "ZKCLI" not in os.environ:
        packages.debian("zookeeper")
    return os.environ.get("ZKCLI", "/usr/share/zookeeper/bin/zkCli.sh")


@pytest.fixture
def cli_mt():
    if "CLI_MT" not in os.environ:
        packages.debian("c-cli")
    return os.environ.get("CLI_MT", "/usr/lib/zookeeper/bin/cli_mt")


@reconfigurable
def test_java(zkcli, servers, cleanup):
    def connect():
        cli = cleanup.enter_context(Program([zkcli, "-timeout", "10000", "-server", servers.hosts]))
        # Wait until the client has connected, so that it does not lose the first command.
        cli.expect("state:SyncConnected type:None")
        return cli

    def session_of(cli, path):
        return int(cli.ask(f"stat {path}", r"^ephemeralOwner = 0x([0-9a-f]+)").group(1), 16)

    first, second = connect(), connect()
    print("  znodes: sequences, versions, what must fail")
    first.ask("create /a one", "^Created /a$")
    first.ask("create /a two", "Node already exists: /a")
    first.ask("get /a", "^one$")
    first.send_line("set -v 0 /a two")
    first.ask("get -s /a", r"(?s)^two$.*^dataVersion = 1$")
    first.ask("set -v 0 /a three", "version No is not valid : /a")
    first.ask("create -s /a/n- x", "^Created /a/n-0000000000$")
    first.ask("create -s /a/n- x", "^Created /a/n-0000000001$")
    first.ask("ls /a", r"^\[n-0000000000, n-0000000001\]$")
    first.ask("delete /a", "Node not empty: /a")
    first.ask("get /nowhere", "Node does not exist: /nowhere")

    print("  ephemerals and watches, between two sessions")
    first.ask("create -e /eph mine", "^Created /eph$")
    first.ask("create -e -s /a/e- mine", "^Created /a/e-0000000002$")
    first.ask("create /eph/child x", "Ephemerals cannot have children: /eph")
    second.ask("sync /", "Sync is OK")
    second.ask("get -w /eph", "^mine$")
    first.send_line("set /eph changed")
    second.expect("type:NodeDataChanged path:/eph")
    second.ask("stat -w /later", "Node does not exist: /later")
    first.ask("create /later x", "^Created /later$")
    second.expect("type:NodeCreated path:/later")
    second.ask("ls -w /a", r"^\[e-0000000002, n-0000000000, n-0000000001\]$")

    print("  ACLs")
    proof = base64.b64encode(hashlib.sha1(b"user:pass").digest()).decode()
    first.ask(f"create /private mine digest:user:{proof}:cdrwa", "^Created /private$")
    first.ask("get /private", "Insufficient permission : /private")
    first.send_line("addauth digest user:pass")
    first.ask("get /private", "^mine$")
    first.ask("getAcl /private", r"(?s)^'digest,'user:.*^: cdrwa$")

    print("  the server is killed, and the session continues")
    session = session_of(first, "/eph")
    first.send_line("addWatch -m PERSISTENT_RECURSIVE /a")
    first.ask("get -w /a", "^two$")
    killed = servers.kill_server_of(session)
    first.expect("state:Disconnected type:None")
    first.expect("state:SyncConnected type:None")
    first.ask("create -e /eph-again x", "^Created /eph-again$")
    assert session_of(first, "/eph-again") == session, "another session"
    assert session_of(first, "/eph") == session, "the ephemeral has gone"
    first.ask("get /private", "^mine$")
    # If this client used the killed server too, it needs a moment to reconnect.
    for _ in range(50):
        if second.ask("set /a three\nget /a", "^three$|ConnectionLoss")[0] == "three":
            break
        time.sleep(0.2)
    first.expect("type:NodeDataChanged path:/a$")
    for path in ["/a/b", "/a/b/c"]:
        second.ask(f"create {path} x", f"^Created {path}$")
        first.expect(f"type:NodeCreated path:{path}$")

    print("  the killed server is removed and added again")
    first.ask(f"reconfig -remove {killed}", "Insufficient permission")
    first.send_line("addauth digest super:test")
    first.ask("config", f"(?s)^server.{killed}=.*^version=[1-9a-f][0-9a-f]+$")
    second.ask("config -w", "^version=[1-9a-f]")
    first.ask(
        f"reconfig -remove {killed}",
        r"(?s)^Committed new configuration:$(?!.*^server.%d).*^version=0+[1-9]" % killed,
    )
    second.expect("type:NodeDataChanged path:/zookeeper/config")
    first.ask("reconfig -v 77 -remove 1", "version No is not valid")
    first.ask(
        f"reconfig -add server.{killed}={servers.line(killed)}",
        f"(?s)^Committed new.*^server.{killed}=.*^version=0+[1-9]",
    )
    servers.start(killed)
    servers.wait_serving()

    print("  the session ends, and its ephemerals with it")
    second.ask("stat -w /eph", "^ephemeralOwner = 0x")
    first.send_line("quit")
    second.expect("type:NodeDeleted path:/eph")
    second.ask("sync /", "Sync is OK")
    second.ask("ls /", r"^\[a, later, private, zookeeper\]$")


@reconfigurable
def test_c(cli_mt, servers, cleanup):
    def connect():
        cli = cleanup.enter_context(Program([cli_mt, "-h", servers.hosts]))
        cli.session = int(cli.expect(r"Got a new session id: 0x([0-9a-f]+)").group(1), 16)
        return cli

    first, second = connect(), connect()
    print("  znodes: sequences, versions, what must fail")
    first.ask("create /a", r"^\[/a\]: rc = 0$")
    first.ask("create /a", r"^\[/a\]: rc = -110$")
    first.ask("set /a one", r"(?s)^/a: rc = 0 Stat:.*^\tversion=1\t")
    first.ask("get /a", r"(?s)^/a: rc = 0$.*^one$")
    first.ask("create +s /a/n-", "^\tname = /a/n-0000000000$")
    first.ask("create2 +s /a/n-", r"(?s)^\tname = /a/n-0000000001$.*^\tversion=0\t")
    first.ask("ls /a", "(?s)^\tn-0000000000$.*^\tn-0000000001$")
    first.ask("delete /a", "^/a: rc = -111$")
    first.ask("get /nowhere", "^/nowhere: rc = -101$")

    print("  ephemerals and watches, between two sessions")
    first.ask("create +e /eph", r"^\[/eph\]: rc = 0$")
    first.ask("create +es /a/e-", "^\tname = /a/e-0000000002$")
    first.ask("create /eph/child", "rc = -108$")
    second.ask("sync /", r"^\[/\]: rc = 0$")
    second.ask("get /eph", "^/eph: rc = 0$")
    first.ask("set /eph changed", "^/eph: rc = 0")
    second.expect("CHANGED_EVENT state = CONNECTED_STATE for path /eph$")
    second.ask("wexists /later", "^Error -101 for /later$")
    first.ask("create /later", r"^\[/later\]: rc = 0$")
    second.expect("CREATED_EVENT state = CONNECTED_STATE for path /later$")
    second.ask("ls /a", "^\tn-0000000001$")

    print("  the server is killed, and the session continues")
    servers.kill_server_of(first.session)
    first.expect("SESSION_EVENT state = CONNECTING_STATE")
    first.expect("SESSION_EVENT state = CONNECTED_STATE")
    first.ask("create +e /eph-again", r"^\[/eph-again\]: rc = 0$")
    for path in ["/eph", "/eph-again"]:
        owner = int(first.ask(f"get {path}", "^\tephemeralOwner = ([0-9a-f]+)$").group(1), 16)
        assert owner == first.session, (
            f"{path} belongs to session 0x{owner:x}, not 0x{first.session:x}"
        )

    print("  the session ends, and its ephemerals with it")
    second.ask("get /eph", "^/eph: rc = 0$")
    first.send_line("quit")
    second.expect("DELETED_EVENT state = CONNECTED_STATE for path /eph$")


@reconfigurable
def test_zk_shell(servers, cleanup):
    def connect():
        cli = cleanup.enter_context(
            Program([packages.python("zk-shell") / "zk-shell", servers.hosts])
        )
        cli.expect(r"\(CONNECTED ")
        # The shell prints its output after the prompt, on the same line.
        cli.session = int(cli.ask("session_info", r"sessionid=0x([0-9a-f]+)").group(1), 16)
        return cli

    first, second = connect(), connect()
    print("  znodes: sequences, trees, what must fail")
    first.send_line("create /a one")
    first.ask("get /a", "/> one$")
    first.ask("create /a two", "Path /a already exists")
    first.send_line("create /a/n- x ephemeral=false sequence=true")
    first.ask("ls /a", "/> n-0000000000$")
    first.ask("rm /a", "/a is not empty")
    first.ask("get /nowhere", "Path /nowhere doesn't exist")
    first.send_line("cp /a /copy recursive=true")
    first.ask("tree /copy", "n-0000000000")

    print("  transactions")
    first.send_line("txn 'create /t x' 'set /t y' 'check /a 0'")
    first.ask("get /t", "/> y$")
    first.send_line("txn 'set /t z' 'check /a 7'")
    first.ask("get /t", "/> y$")

    print("  ACLs")
    first.send_line("set_acls /t username_password:user:pass:cdrwa")
    first.ask("get /t", "/> Not authenticated")
    second.send_line("add_auth digest user:pass")
    second.send_line("sync /")
    second.ask("get /t", "/> y$")

    print("  the servers' status and consistency")
    first.ask("mntr", "zk_znode_count\t[0-9]+$")
    first.ask("cons", f"sid=0x{first.session:x}")
    first.ask(f"chkzk {servers.hosts}", "/> .*passed")

    print("  the server is killed, and the session continues")
    first.send_line("create /eph mine ephemeral=true")
    first.ask("get /eph", "/> mine$")
    servers.kill_server_of(first.session)
    first.expect(r"\(CONNECTING ")
    first.expect(r"\(CONNECTED ")
    # Set a new watch, because the shell uses kazoo, which drops watches at a disconnect.
    second.end()
    second = connect()
    second.send_line("sync /")
    second.ask("get /eph watch=true", "/> mine$")
    first.send_line("set /eph changed")
    second.expect("type='CHANGED'.*path='/eph'")
    assert (
        int(first.ask("session_info", r"sessionid=0x([0-9a-f]+)").group(1), 16) == first.session
    ), "another session"

    print("  the session ends, and its ephemerals with it")
    second.ask("get /eph watch=true", "changed$")
    first.send_line("quit")
    second.expect("type='DELETED'.*path='/eph'")


# These commands use the features that kazoo lacks.
COMMANDS = """\
create -c /cont
addWatch -m PERSISTENT_RECURSIVE /cont
create /cont/x
set /cont/x hello
delete /cont/x
create -t 3600000 /kept v
create -s -t 1 /brief- v
create -e /eph v
getEphemerals /
create /q v
setquota -N 2 /q
create /q/a v
create /q/b v
listquota /q
getAllChildrenNumber /q
removewatches /q -a
whoami
quit
"""


def test_java_containers_ttls_watches_and_quotas(zkcli, start_servers):
    lines = [
        "tickTime=500",
        "extendedTypesEnabled=true",
        "enforceQuota=true",
        "znode.container.checkIntervalMs=200",
    ]
    server = start_servers(lines, count=1)

    def report(commands):
        return output(zkcli, "-server", server.hosts, input=commands, stderr=subprocess.STDOUT)

    text = report(COMMANDS)
    for pattern in [
        "type:NodeCreated path:/cont/x",
        "type:NodeDataChanged path:/cont/x",
        "type:NodeDeleted path:/cont/x",
        r"\[/eph\]",
        "Quota has exceeded : /q/b",
        "Output stat for /q count=2,bytes=2",
        "^1$",
        "No such watcher for /q",
        "^ip: 127.0.0.1",
    ]:
        assert re.search(pattern, text, re.M), text
    eventually(lambda: "[kept, q, zookeeper]" in report("ls /\n"), "the other znodes are deleted")
