"""Builds and runs the drivers. A driver is a small program that exposes one unmodified library.

A driver reads lines of the form `SESSION ID COMMAND ARGUMENT`, and runs them concurrently:

open HOSTS      Opens a session that tries the first host first. ID is the timeout in milliseconds.
close -         Closes the session.
read PATH       Reads a znode.
write PATH      Creates a sequential znode with 100 bytes.
watch PATH      Calls `exists` with a watch. The result is the version, or -1 without a znode.
RECIPE PATH     Starts one of the library's locks or caches.

It prints lines that start with the name of the session:

connected, disconnected, expired    The library has reported this state.
done ID VALUE, failed ID ERROR      A command other than `open` and `close` has ended.
event PATH                          A watch has fired.
cached RECIPE VERSION               A cache has reported a version of its znode.
locked PATH, unlocked PATH          A recipe has reported the gain or the loss of a lock.
"""

import asyncio
import itertools
import sys
from collections import namedtuple
from pathlib import Path

from harness import ROOT, packages
from harness.process import run

HERE = Path(__file__).resolve().parent
Recipes = namedtuple("Recipes", "locks caches")
LIBRARIES = {
    "Curator": Recipes(["InterProcessMutex", "LeaderLatch"], ["CuratorCache", "TreeCache"]),
    "kazoo": Recipes(["Lock"], ["DataWatch", "TreeCache"]),
    "C": Recipes([], []),
    "Node.js": Recipes([], []),
    "Rust": Recipes(["lock"], []),
}
# These options shorten the start of a JVM, which would otherwise disturb the other processes.
JAVA_OPTIONS = [
    "-Xmx1g",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:-UsePerfData",
    "-Dlog4j2.loggerContextFactory=org.apache.logging.log4j.simple.SimpleLoggerContextFactory",
    "-Dlog4j2.simplelogShowdatetime=true",
    "-Dlog4j2.simplelogLevel=WARN",
]


def build(directory):
    """Install the libraries, compile the drivers, and return the command of each."""
    packages.debian("c-library")
    jars = packages.zookeeper("3.9")
    target = packages.CACHE / "rust-session"
    crate = ROOT / "tests/system/clients/rust"
    run("javac", "-proc:none", "-cp", jars, "-d", directory, HERE / "Driver.java")
    run("cc", "-DTHREADED", "-o", directory / "driver", HERE / "driver.c", "-lzookeeper_mt")
    run("cargo", "build", "--quiet", "--locked", "--bin=driver", "--target-dir", target, cwd=crate)
    return {
        "Curator": ["java", *JAVA_OPTIONS, "-cp", f"{jars}:{directory}", "Driver"],
        "kazoo": [sys.executable, HERE / "driver.py"],
        "C": [directory / "driver"],
        "Node.js": ["env", f"NODE_PATH={packages.npm('node')}", "node", HERE / "driver.js"],
        "Rust": [target / "debug/driver"],
    }


class Driver:
    """The process of one library."""

    def __init__(self, library, process):
        self.library = library
        self.process = process
        self.numbers = itertools.count()
        self.listeners = {}

    @classmethod
    async def start(cls, library, command):
        pipe = asyncio.subprocess.PIPE
        with open(f"{library}.log", "wb") as log:
            start = asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=log)
            return cls(library, await start)

    def open(self, hosts, timeout_s, listener):
        """Open a session, and return its name. `listener` receives the words of its lines."""
        session = next(self.numbers)
        self.listeners[session] = listener
        self.send(session, timeout_s * 1000, "open", ",".join(hosts))
        return session

    def close(self, session):
        del self.listeners[session]
        self.send(session, 0, "close", "-")

    def send(self, *words):
        self.process.stdin.write(f"{' '.join(map(str, words))}\n".encode())

    async def dispatch(self):
        async for line in self.process.stdout:
            session, *words = line.decode().split()
            if listener := self.listeners.get(int(session)):
                listener(*words)
        raise AssertionError(f"a driver has exited; see {Path.cwd() / self.library}.log")
