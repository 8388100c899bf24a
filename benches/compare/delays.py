"""Delays the packets and the flushes of running servers. Use it only in a network namespace.

Many kernels lack netem and dm-delay, so a TUN device and benches/flushes.c add the delays.
"""

import contextlib
import fcntl
import heapq
import multiprocessing
import os
import select
import struct
import time
from pathlib import Path

from benches.common import build_flush_delayer
from harness.process import sh

# The delay of each packet, so a round trip takes twice as long.
LINK_MS = 1
FLUSH_MS = 2
# Only the traffic between servers uses these addresses.
PEER_NETWORK = "127.0.1.0/24"

TUNSETIFF = 0x400454CA
IFF_TUN = 1


class Delays:
    def __init__(self, directory):
        self.file = Path(directory, "flush-delay")
        self.file.write_bytes(bytes(8))
        self.wrapper = [build_flush_delayer(directory), self.file]

        device = open_device("delay")
        sh("""ip link set delay up mtu 65535 txqueuelen 10000
            cd /proc/sys/net/ipv4/conf
            echo 1 | tee delay/accept_local delay/route_localnet
            echo 0 | tee delay/rp_filter all/rp_filter
            ip route add default dev delay src 127.0.0.1 table 100
            ip rule add priority 100 lookup local
            ip rule delete priority 0""")
        arguments = [[device], lambda _: (device, LINK_MS / 1000)]
        multiprocessing.get_context("fork").Process(target=relay, args=arguments).start()

    @contextlib.contextmanager
    def enabled(self):
        self._switch("add", FLUSH_MS)
        yield
        self._switch("delete", 0)

    def _switch(self, verb, flush_ms):
        for direction in ("to", "from"):
            sh(f"ip rule {verb} priority 10 iif lo {direction} {PEER_NETWORK} lookup 100")
        with open(self.file, "r+b") as file:
            file.write(struct.pack("q", flush_ms * 1_000_000))


def open_device(name):
    """Create a TUN device, and return its file descriptor."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN))
    return device


def relay(devices, route):
    """Return each packet to the kernel after a delay. The namespace ends this process.

    `route` returns the device and the delay in seconds for a packet, or None to drop it.
    """
    queue = []
    while True:
        timeout = queue[0][0] - time.monotonic() if queue else None
        if queue and timeout <= 0:
            os.write(*heapq.heappop(queue)[1:])
            continue
        for source in select.select(devices, [], [], timeout)[0]:
            packet = os.read(source, 70_000)
            if found := route(packet):
                device, delay = found
                heapq.heappush(queue, (time.monotonic() + delay, device, packet))
