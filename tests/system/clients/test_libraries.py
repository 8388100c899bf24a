"""Checks that a session of each client library survives the failure of its server."""

from pathlib import Path

from harness import packages
from harness.clients import run_session
from harness.process import run

HERE = Path(__file__).parent


def test_aiozk(servers):
    run_session(servers, packages.python("aiozk") / "python", HERE / "aiozk_session.py")


def test_c(servers):
    packages.debian("c-library")
    flags = ["-DTHREADED", "-Wall", "-Wextra", "-Wno-unused-parameter"]
    run("cc", *flags, "-o", "session", HERE / "c/session.c", "-lzookeeper_mt")
    run_session(servers, "./session")


def test_node(servers):
    run_session(servers, "node", HERE / "node/session.js", MODULES=packages.npm("node"))


def test_node_native(servers):
    run_session(servers, "node", HERE / "node/native.js", MODULES=packages.npm("node-native"))


def test_rust(servers):
    target = packages.CACHE / "rust-session"
    run("cargo", "build", "--quiet", "--locked", "--target-dir", target, cwd=HERE / "rust")
    run_session(servers, target / "debug/rust-session")
