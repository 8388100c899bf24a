"""Starts processes and waits for conditions."""

import contextlib
import os
import re
import subprocess
import threading
import time
from pathlib import Path

from harness import ROOT

# The timeout of each wait in seconds. It is far longer than a client needs to reconnect.
LIMIT = 60


def locate(name, directory=None):
    """Return the path of one of our programs. Without a directory, make a release build."""
    if not directory:
        server = ["-p", "keepright", "--features", "kerberos,opentelemetry"]
        checker = ["--bin", name, "--features", "keepright-check/distributed"]
        selection = server if name == "keepright" else checker
        run("cargo", "build", "--release", "--quiet", *selection, cwd=ROOT)
        directory = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "release"
    return str(Path(directory, name).resolve(strict=True))


def run(*command, env=None, check=True, input="", **options):
    """Run a command that must succeed. `env` has additional variables."""
    return subprocess.run(
        command, env=os.environ | (env or {}), check=check, input=input, text=True, **options
    )


def attempt(*command, **options):
    """Run a command that may fail. The result's `stdout` includes the standard error."""
    return run(*command, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options)


def output(*command, **options):
    """Run a command that must succeed, and return its standard output."""
    return run(*command, stdout=subprocess.PIPE, **options).stdout.strip()


def sh(script):
    """Run shell commands that must succeed, and return their standard output."""
    return output("sh", "-ec", script)


@contextlib.contextmanager
def background(*command, log=None, env=None, **options):
    """Run a process during a block. `log` names a file for its output."""
    with contextlib.ExitStack() as stack:
        if log:
            options["stdout"] = options["stderr"] = stack.enter_context(open(log, "ab"))
        options.setdefault("stdin", subprocess.DEVNULL)
        process = subprocess.Popen(command, env=os.environ | (env or {}), text=True, **options)
        stack.callback(process.wait, 10)
        stack.callback(process.kill)
        yield process


def eventually(condition, description, limit=30, interval=0.1):
    """Wait until `condition` returns a true value, and return that value. Times are in seconds."""
    deadline = time.monotonic() + limit
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out after {limit} s waiting for: {description}"
        time.sleep(interval)
    return value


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
                    when = "before it exited" if self.ended else f"within {limit} s"
                    rest = self.text[self.seen :]
                    raise AssertionError(f"not printed {when}: {pattern}\nthe output was:\n{rest}")
                self.grown.wait(left)
            self.seen = match.end()
            return match

    def ask(self, line, pattern):
        self.send_line(line)
        return self.expect(pattern)

    def end(self):
        self.process.kill()
        self.process.wait(10)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.end()
