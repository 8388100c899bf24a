"""Servers in memory cgroups, and a client that is fast enough to fill them."""

import contextlib
import itertools
import re
import shutil
import socket
import struct
from pathlib import Path

from harness.ensemble import Ensemble
from zookeeper.wire import OPEN, Op, access, number, several, text

MIB = 1 << 20
REFUSED = -1
# The end of a create request: an open ACL, and the flags of a persistent znode.
PERSISTENT = access(OPEN) + number(0)


class Confined(Ensemble):
    """An ensemble whose servers each have a cgroup with `mebibytes` of memory. It needs root."""

    def __init__(self, binary, mebibytes, lines=(), count=3):
        super().__init__(binary, count, lines)
        self.snap_count = None
        self.mebibytes = mebibytes
        own = dict(it.split(":", 2)[1:] for it in Path("/proc/self/cgroup").read_text().split())
        self.is_v1 = "memory" in own
        parent = f"/sys/fs/cgroup/memory{own['memory']}" if self.is_v1 else "/sys/fs/cgroup"
        self.groups = {sid: Path(parent, f"{Path(self.dir).name}-{sid}") for sid in self.ids}

    @contextlib.contextmanager
    def running(self):
        limit = "memory.limit_in_bytes" if self.is_v1 else "memory.max"
        with contextlib.ExitStack() as cleanup:
            for group in self.groups.values():
                group.mkdir()
                cleanup.callback(group.rmdir)
                (group / limit).write_text(str(self.mebibytes * MIB))
            with super().running():
                yield self
        shutil.rmtree(self.dir)

    def command(self, config):
        sid = next(it for it in self.ids if config.startswith(self.home(it)))
        return self.inside(sid, *super().command(config))

    def inside(self, sid, *command):
        """Return a command that runs in the cgroup of a server, as with `kubectl exec`."""
        enter = f'echo $$ > {self.groups[sid]}/cgroup.procs && exec "$@"'
        return ["sh", "-c", enter, "sh", *map(str, command)]

    def used_bytes(self, sid):
        """Return the memory of all processes in the cgroup of a server, without the page cache."""
        text = (self.groups[sid] / "memory.stat").read_text()
        return int(re.search(r"^(?:rss|anon) (\d+)", text, re.MULTILINE)[1])

    def take_peak(self):
        """Return the highest resident memory of any server since the last call, in MiB.

        It omits the pages of the program's file, which the kernel can reclaim.
        """
        self.check_alive()
        peaks = []
        for pid in self.pids:
            status = dict(re.findall(r"(\w+):\s*(\d+) kB", Path(f"/proc/{pid}/status").read_text()))
            peaks.append(int(status["VmHWM"]) - int(status["RssFile"]))
            Path(f"/proc/{pid}/clear_refs").write_text("5")
        return max(peaks) / 1024


def create(path, data):
    return Op.CREATE, text(path) + text(data) + PERSISTENT


def set_data(path, data):
    return Op.SET_DATA, text(path) + text(data) + number(-1)


def delete(path):
    return Op.DELETE, text(path) + number(-1)


def in_multis(requests, size):
    requests = iter(requests)
    while operations := list(itertools.islice(requests, size)):
        yield Op.MULTI, several(operations)


def pipeline(host, requests, window):
    """Send requests in a new session, with at most `window` in flight, until one is refused.

    Return the number that have succeeded before that.
    """
    with socket.create_connection(tuple(host.rsplit(":", 1)), 120) as connection:
        responses = connection.makefile("rb")

        def read(length):
            if len(data := responses.read(length)) < length:
                raise ConnectionError(f"{host} has closed the connection")
            return data

        def receive():
            return read(struct.unpack(">i", read(4))[0])

        def has_succeeded():
            response = receive()
            error = response[12:16]
            has_failed_results = response[16:21] == number(Op.ERROR) + b"\0"
            is_valid = error == number(REFUSED) or error == number(0) and not has_failed_results
            assert is_valid, f"a request has failed: {response[:32]}"
            return error == number(0)

        connection.sendall(text(struct.pack(">iqiqi16s", 0, 0, 40_000, 0, 16, b"")))
        receive()
        sent = succeeded = 0
        for sent, (kind, body) in enumerate(requests, 1):
            connection.sendall(text(number(sent) + number(kind) + body))
            if sent - succeeded == window:
                if not has_succeeded():
                    return succeeded
                succeeded += 1
        while succeeded < sent and has_succeeded():
            succeeded += 1
        return succeeded
