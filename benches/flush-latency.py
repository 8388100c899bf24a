#!/usr/bin/env python3
"""Measures the slowest flush of a log on the disk of TMPDIR, without keepright.

No server can acknowledge a write sooner than this. Every second round also writes a large file at a
limited rate, as a snapshot does. The benchmark takes 80 seconds.
"""
import os
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

ROUNDS = 10
SECONDS = 4


def append(path, size, pause):
    """Appends and flushes blocks of `size` bytes, and returns the slowest time in milliseconds."""
    block, slowest, end = os.urandom(size), 0, time.monotonic() + SECONDS
    with open(path, "ab", buffering=0) as file:
        while (start := time.monotonic()) < end:
            file.write(block)
            os.fdatasync(file)
            slowest = max(slowest, time.monotonic() - start)
            time.sleep(pause)
    return slowest * 1000


with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor() as pool:
    alone, shared = [], []
    for _ in range(ROUNDS):
        alone.append(append(f"{folder}/log", 4096, 0))
        snapshot = pool.submit(append, f"{folder}/snapshot", 1 << 20, 0.02)
        shared.append(append(f"{folder}/log", 4096, 0))
        snapshot.result()
for name, ms in [("alone", alone), ("beside a large file", shared)]:
    print(f"Slowest flush {name}: {statistics.median(ms):.0f} ({min(ms):.0f} to {max(ms):.0f}) ms")
