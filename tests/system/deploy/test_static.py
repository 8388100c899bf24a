"""Runs the static binary in a root that has only the program, its configuration and its data.

There is no /dev or /proc. Two of three servers find each other, one through /etc/hosts and one
through DNS.
"""

import os
import shutil
import socket
import threading
from pathlib import Path

import pytest

from harness.process import attempt, eventually, output, run

CONFIG = """\
dataDir=/data/{sid}
admin.enableServer=false
server.1=byfile:2887:3887;2181
server.2=byname:2888:3888;2182
server.3=byname:2889:3889;2183
"""


def serve_names(port):
    """Answer each DNS query with the address 127.0.0.1."""
    while True:
        asked, client = port.recvfrom(512)
        end = asked.index(b"\0", 12) + 5
        is_ipv4 = asked[end - 4 : end - 2] == b"\0\1"
        response = b"\xc0\x0c\0\1\0\1\0\0\0\x3c\0\4\x7f\0\0\1" if is_ipv4 else b""
        port.sendto(
            asked[:2]
            + b"\x81\x80\0\1\0"
            + bytes([is_ipv4])
            + b"\0\0\0\0"
            + asked[12:end]
            + response,
            client,
        )


@pytest.mark.namespaces
def test_servers_resolve_names_in_an_empty_root(static_keepright, spawn):
    os.makedirs("root/etc")
    shutil.copy(static_keepright, "root/keepright")
    Path("root/etc/hosts").write_text("127.0.0.1 byfile\n")
    Path("root/etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
    port = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    port.bind(("127.0.0.1", 53))
    threading.Thread(target=serve_names, args=[port], daemon=True).start()

    program = ["chroot", "root", "/keepright"]
    for sid in (1, 2):
        os.makedirs(f"root/data/{sid}")
        Path(f"root/{sid}.cfg").write_text(CONFIG.format(sid=sid))
        spawn(*program, "server", "--config", f"/{sid}.cfg", f"-Dmyid={sid}")
    eventually(lambda: attempt(*program, "status", "byfile").returncode == 1, "two of three serve")
    run(*program, "shell", "byname:2182", "create", "/a", "text")
    assert output(*program, "shell", "byname:2182", "get", "/a") == "text"
