"""Counts the events of running processes on Linux, without stopping them as a tracer would."""

import contextlib
import ctypes
import os
import platform
import struct
import time
from pathlib import Path

from harness.process import attempt

TRACING = Path("/sys/kernel/tracing")
PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
PERF_TYPE_TRACEPOINT = 2
# The counter includes the threads that start later.
PERF_INHERIT = 2


def threads(pids):
    return [thread for pid in pids for thread in Path(f"/proc/{pid}/task").iterdir()]


def cpu_seconds(pids):
    """Return the CPU time of processes. Linux derives a clock id from each pid."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def cpu_seconds_without_compilers(pids):
    """Like `cpu_seconds`, but without Java's compilers, which rest in a server that has run long."""
    total = cpu_seconds(pids)
    for thread in threads(pids):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if "Compiler" in (thread / "comm").read_text():
                total -= int((thread / "schedstat").read_text().split()[0]) / 1e9
    return total


def wake_ups(pids):
    """Return how often the current threads have gone to sleep. Preemption does not count."""
    total = 0
    for thread in threads(pids):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            words = (thread / "status").read_text().split()
            total += int(words[words.index("voluntary_ctxt_switches:") + 1])
    return total


def datagrams():
    """Return the UDP datagrams sent in this network namespace."""
    lines = Path("/proc/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Udp:"))
    return int(values[names.index("OutDatagrams")])


@contextlib.contextmanager
def system_calls(pids):
    """Yield a function that returns the number of system calls so far. This needs root.

    Unlike `perf stat`, the function reads the counters at an exact point between two requests.
    """
    if not (TRACING / "events").exists():
        attempt("mount", "-t", "tracefs", "tracefs", TRACING)
    event = int((TRACING / "events/raw_syscalls/sys_enter/id").read_text())
    # The first version of `struct perf_event_attr`: type, size, config and flags.
    attributes = struct.pack("IIQ24xQ16x", PERF_TYPE_TRACEPOINT, 64, event, PERF_INHERIT)
    libc = ctypes.CDLL(None, use_errno=True)
    with contextlib.ExitStack() as stack:
        counters = []
        for thread in threads(pids):
            arguments = map(ctypes.c_long, (int(thread.name), -1, -1, 0))
            counter = libc.syscall(PERF_EVENT_OPEN[platform.machine()], attributes, *arguments)
            if counter >= 0:
                stack.callback(os.close, counter)
                counters.append(counter)
            elif thread.exists():
                raise OSError(ctypes.get_errno(), "perf_event_open has failed")
        yield lambda: sum(struct.unpack("Q", os.read(counter, 8))[0] for counter in counters)
