#!/usr/bin/env python3
"""Runs the main commands of `check` and `keepright` once, on any platform.

Usage: smoke.py DIRECTORY [EMULATOR...]

DIRECTORY contains the two programs. The test needs only Python's standard library.
"""

import contextlib
import http.client
import json
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

# An unoptimized program in an emulator is slow.
LIMIT_S = 300


def command(name, *arguments):
    program = Path(sys.argv[1], name).resolve()
    if not program.is_file():
        program = program.with_suffix(".exe")
    return [*sys.argv[2:], program, *arguments]


def run(*words, script=""):
    """Runs a command that must succeed, and returns its output."""
    options = {"encoding": "utf-8", "capture_output": True, "timeout": LIMIT_S}
    done = subprocess.run(command(*words), input=script, **options)
    assert done.returncode == 0, (
        f"{words} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    )
    return done.stdout


def shell(hosts, *lines):
    script = "".join(f"{line}\n" for line in lines)
    return run("keepright", "shell", f"--timeout={LIMIT_S}", hosts, script=script)


@contextlib.contextmanager
def running(*arguments):
    """Starts `keepright`, and kills it at the end of the block or at the time limit."""
    with subprocess.Popen(
        command("keepright", *arguments), stdout=subprocess.PIPE
    ) as process:
        timer = threading.Timer(LIMIT_S, process.kill)
        timer.start()
        try:
            yield process
        finally:
            timer.cancel()
            process.kill()


@contextlib.contextmanager
def standalone(data):
    """Starts a server, and yields its address when it serves clients."""
    with socket.create_server(("127.0.0.1", 0)) as unused:
        address = unused.getsockname()
    keys = [f"dataDir={data}", f"clientPort={address[1]}"]
    keys += ["snapCount=10", "admin.enableServer=false", "logLevel=warn"]
    with running("server", *(f"-D{key}" for key in keys)) as process:
        while not serves(address):
            assert process.poll() is None, "the server has not become ready"
            time.sleep(0.2)
        yield f"127.0.0.1:{address[1]}"


def serves(address):
    with (
        contextlib.suppress(OSError),
        socket.create_connection(address, LIMIT_S) as stream,
    ):
        stream.sendall(b"srvr")
        return b"Mode: standalone" in stream.makefile("rb").read()


def search_finds_the_recorded_number_of_states(_):
    bounds = "--servers=3 --timeouts=0 --crashes=1".split()
    (search,) = json.loads(run("check", "run", "election", *bounds, "--json"))["runs"]
    assert (search["end"], search["distinct"]) == ("complete", 1003), search


def mutant_is_detected(_):
    run("check", "bugs", "ZOOKEEPER-962")


def actors_respond_over_udp(_):
    assert "responds to the client" in run("check", "spawn", "paxos")


def data_survives_a_kill_and_a_restore(work):
    data, backup, restored = work / "data", work / "backup.tar.gz", work / "restored"
    values = [f"value-{number}" for number in range(35)]
    with standalone(data) as hosts:
        shell(hosts, *(f"create /{value} {value}" for value in values))
        run("keepright", "backup", data, backup)
    run("keepright", "restore", backup, restored)
    run("keepright", "fsck", restored)
    for directory in data, restored:
        with standalone(directory) as hosts:
            assert (
                shell(hosts, *(f"get /{value}" for value in values)).split() == values
            )


def ensemble_replaces_its_leader(work):
    with running("cluster", "--quiet", "--client-port=0", "--dir", work) as process:
        cluster = json.loads(process.stdout.readline())
        hosts = cluster["connect_string"].split(",")

        host, token = cluster["control"].removeprefix("http://").split("/")

        def control(name, **arguments):
            connection = http.client.HTTPConnection(host)
            connection.request("POST", f"/{token}/{name}", json.dumps(arguments))
            response = json.load(connection.getresponse())
            # The ensemble's own limit is shorter than LIMIT_S, which ends its process.
            if "did not elect a leader within" in response.get("error", ""):
                return control(name, **arguments)
            assert "error" not in response, response
            return response

        old = control("wait-for-leader")["leader"]
        shell(hosts[old % 3], "create /before one")
        control("kill", server=old)
        new = control("wait-for-leader")["leader"]
        shell(hosts[new - 1], "create /after two")
        control("restart", server=old)
        control("wait-for-leader")
        assert shell(hosts[old - 1], "get /before", "get /after").split() == [
            "one",
            "two",
        ]


def main():
    if len(sys.argv) < 2 or not Path(sys.argv[1]).is_dir():
        sys.exit(__doc__)
    for test in (
        search_finds_the_recorded_number_of_states,
        mutant_is_detected,
        actors_respond_over_udp,
        data_survives_a_kill_and_a_restore,
        ensemble_replaces_its_leader,
    ):
        with tempfile.TemporaryDirectory(prefix="keepright smoke ") as work:
            test(Path(work))
        print("PASSED:", test.__name__.replace("_", " "), flush=True)


if __name__ == "__main__":
    main()
