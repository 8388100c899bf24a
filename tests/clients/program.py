"""Helpers for the client tests: an ensemble of real servers, and an interactive client program.

The helpers stop every process that they start, and every wait has a timeout.
"""

import os
import re
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "kazoo"))
from ensemble import Ensemble  # noqa: E402

# The timeout of each wait in seconds. It is far longer than a client needs to reconnect.
LIMIT = 60


class Servers(Ensemble):
    """An ensemble of three in which the server of one client can be killed."""

    def connections(self, sid):
        """Return the client address of each session that is connected to a server."""
        found = re.findall(r"/(\S+)\[.*sid=0x([0-9a-f]+),", self.word(sid, "cons"))
        return {int(session, 16): address for address, session in found}

    def connection_of(self, session):
        """Return the server and the client address of a session. A reconnect changes the result."""
        sid = self.server_of(session)
        return sid, self.connections(sid).get(session % (1 << 64))

    def server_of(self, session):
        """Return the server to which the client with this session id is connected."""
        for sid in self.processes:
            if session % (1 << 64) in self.connections(sid):
                return sid
        raise AssertionError(f"no server has the session 0x{session:x}")

    def kill_server_of(self, session):
        sid = self.server_of(session)
        print(f"    server {sid} ({self.mode(sid)}), which has the session 0x{session:x}, is killed", flush=True)
        self.kill(sid)
        return sid

    def kill_leader(self):
        """Kill the leader, after restarting any killed servers so that a quorum remains."""
        self.start_all()
        sid = self.wait_serving()
        print(f"    server {sid}, which leads, is killed", flush=True)
        self.kill(sid)
        return sid


class Program:
    """A client program that reads commands from its input and prints results."""

    def __init__(self, command, environment=None):
        self.process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={**os.environ, **(environment or {})},
        )
        self.text = ""
        self.seen = 0
        self.ended = False
        self.grown = threading.Condition()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        while data := os.read(self.process.stdout.fileno(), 65536):
            with self.grown:
                self.text += data.decode(errors="replace")
                self.grown.notify_all()
        with self.grown:
            self.ended = True
            self.grown.notify_all()

    def send_line(self, line):
        self.process.stdin.write(line.encode() + b"\n")
        self.process.stdin.flush()

    def expect(self, pattern, limit=LIMIT):
        """Wait for the pattern in the output after the previous match, and return the match."""
        deadline = time.monotonic() + limit
        with self.grown:
            while not (match := re.compile(pattern, re.M).search(self.text, self.seen)):
                left = deadline - time.monotonic()
                if left <= 0 or self.ended:
                    output = self.text[self.seen :]
                    raise AssertionError(f"{'not printed before it exited' if self.ended else f'not printed within {limit} s'}: {pattern}\nthe output was:\n{output}")
                self.grown.wait(left)
            self.seen = match.end()
            return match

    def ask(self, line, pattern):
        self.send_line(line)
        return self.expect(pattern)

    def end(self):
        self.process.kill()
        self.process.wait(10)


def eventually(condition, description, limit=LIMIT):
    """Wait until `condition` returns a true value, and return that value."""
    deadline = time.monotonic() + limit
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out after {limit} s waiting until {description}"
        time.sleep(0.2)
    return value


def with_servers(binary, session, lines=lambda sid: [], kind=Servers):
    """Run `session` against three servers of the class `kind`, and print the result."""
    servers = kind(binary, 3, lines)
    try:
        servers.start_all()
        print(f"server {servers.wait_serving()} leads", flush=True)
        session(servers)
        servers.check_alive()
        if any(codes := servers.stop_all()):
            raise AssertionError(f"servers did not stop cleanly: {codes}")
    except AssertionError as error:
        sys.exit(f"FAILED: {error}\nthe servers' logs are in {servers.dir}")
    finally:
        servers.stop_all()
    print("PASSED")
