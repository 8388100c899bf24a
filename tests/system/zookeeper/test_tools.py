"""Runs keepright's tools against ZooKeeper 3.8, which by default allows only the command `srvr`."""

from harness.ensemble import ZooKeeper, zookeeper_command
from harness.process import attempt, eventually, output, run


class Debian(ZooKeeper):
    VERSION = "3.8"

    def location(self, sid):
        return f"{super().location(sid)};{self.host(sid)}"


def test_status_shell_and_bench(keepright, start_servers):
    servers = start_servers(["tickTime=500"], kind=Debian)
    host = servers.host(1)

    def shell(command):
        return attempt(keepright, "shell", host, *command.split()).stdout.strip()

    def wait_for_status(code):
        eventually(lambda: attempt(keepright, "status", host).returncode == code, f"status {code}")

    wait_for_status(0)
    assert output(keepright, "status", host).count("ZooKeeper 3.8") == 3
    assert shell("create /a text") == "Created /a"
    assert shell("get /a") == "text"
    assert shell("create /a") == "Node already exists: /a"
    assert shell("setquota -n 5 /a") == ""
    assert shell("listquota /a").splitlines() == [
        "Output quota for /a count=5,bytes=-1",
        "Output stat for /a count=1,bytes=4",
    ]
    assert shell("delquota /a") == ""
    assert shell("deleteall /a") == ""
    run(keepright, "bench", f"{host},{servers.host(2)}", "--seconds", "3", "--reads", "50")
    run(keepright, "bench", host, "--seconds", "3", "--rate", "100")
    assert shell("ls /") == "[zookeeper]"

    servers.kill(3)
    wait_for_status(1)
    servers.kill(2)
    wait_for_status(2)


def test_zookeeper_reads_a_restored_counter_and_serves_export_and_import(keepright, start_servers):
    servers = start_servers(["4lw.commands.whitelist=*"], count=1)

    def shell(*command, input=""):
        result = attempt(keepright, "shell", servers.hosts, *command, input=input)
        assert result.returncode == 0, result.stdout
        return result.stdout.strip()

    shell("import", "/queue", input='{"path":"/","sequence":7000000}\n{"path":"/entry"}')
    servers.stop(1)
    servers.command = lambda config: [*zookeeper_command("3.9"), config]
    servers.CLEAN_EXITS = ZooKeeper.CLEAN_EXITS
    servers.start(1)
    servers.wait_serving()
    assert shell("create", "-s", "/queue/") == "Created /queue/0007000000"
    assert "reports containers" in shell("export", "/queue", "queue.jsonl")
    assert "cannot restore the sequence counters" in shell("import", "/copy", "queue.jsonl")
    assert shell("ls", "/copy") == "[0007000000, entry]"
    assert servers.metrics(1)["zk_digest_mismatches_count"] == "0"
