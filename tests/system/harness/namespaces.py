"""Runs a function in new network, mount and PID namespaces, where it is root.

Its mounts, devices, threads and processes all end when it returns.
"""

import ctypes
import functools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import traceback
from pathlib import Path

from harness.process import sh

CLONE_NEWNS = 0x0002_0000
CLONE_NEWUSER = 0x1000_0000
CLONE_NEWPID = 0x2000_0000
CLONE_NEWNET = 0x4000_0000
PR_SET_PDEATHSIG = 1


@functools.cache
def are_available():
    probe = ["unshare", "--net", "--pid", "--fork", "--mount-proc"]
    probe += ["--map-root-user"] if os.geteuid() else []
    probe += ["ip", "link", "set", "lo", "up"]
    return bool(shutil.which("unshare")) and subprocess.run(probe).returncode == 0


def isolated(function):
    """Call `function` in a child process, and raise an AssertionError if it does not return."""
    libc = ctypes.CDLL(None, use_errno=True)

    def unshare():
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        user = os.geteuid()
        group = os.getegid()
        if libc.unshare(CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET | (CLONE_NEWUSER if user else 0)):
            raise OSError(ctypes.get_errno(), "cannot create namespaces")
        if user:
            Path("/proc/self/setgroups").write_text("deny")
            Path("/proc/self/uid_map").write_text(f"0 {user} 1")
            Path("/proc/self/gid_map").write_text(f"0 {group} 1")
        # Only the children of this process enter the PID namespace.
        os._exit(0 if _succeeds_in_child(init, errors) else 1)

    def init():
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        sh("mount --make-rprivate /; mount -t proc proc /proc; ip link set lo up")
        function()

    with tempfile.TemporaryFile("w+") as errors:
        if not _succeeds_in_child(unshare, errors):
            errors.seek(0)
            raise AssertionError(errors.read() or "the test's process was killed")


def mount_overlay():
    """Mount this machine's files at ./root, where changes affect only the current namespace."""
    sh("""mkdir layers root
        mount -t tmpfs tmpfs layers
        mkdir layers/upper layers/work
        mount -t overlay overlay -o lowerdir=/,upperdir=layers/upper,workdir=layers/work root
        mount --rbind /dev root/dev
        mount -t tmpfs tmpfs root/run""")


def _succeeds_in_child(function, errors):
    sys.stdout.flush()
    if child := os.fork():
        return os.waitpid(child, 0)[1] == 0
    try:
        function()
        sys.stdout.flush()
        os._exit(0)
    except BaseException:
        traceback.print_exc(file=errors)
        errors.flush()
        sys.stdout.flush()
    finally:
        os._exit(1)
