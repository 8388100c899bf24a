"""Runs the test suites of client libraries and of ClickHouse Keeper against keepright."""

import contextlib
import json
import os
import shutil
import signal
import sys
import urllib.request
from pathlib import Path

import pytest

from harness import packages
from harness.clients import PYTEST, SUITE_SETTINGS, run_suite
from harness.process import output, run

HERE = Path(__file__).parent
ADAPTERS = HERE / "adapters"
# The names of ClickHouse Keeper's tests that need only a client, and their commits.
KEEPER_TESTS = {
    "test_keeper_back_to_back": "073cb2760def63d432679e82706df9d8c3ef25b7",
    "test_keeper_auth": "00b7432bc3c55dc83b116bb5da0863d2a8066847",
}


@pytest.fixture(autouse=True)
def environment(keepright, monkeypatch):
    monkeypatch.setenv("KEEPRIGHT", keepright)
    monkeypatch.setenv("PYTHONPATH", f"{ADAPTERS}:{HERE.parent}")
    # Old crates do not pass the lints of new compilers.
    monkeypatch.setenv("RUSTFLAGS", "--cap-lints warn")
    monkeypatch.setenv("CARGO_TARGET_DIR", str(packages.CACHE / "rust-suites"))


@pytest.fixture
def replace_java(tmp_path, monkeypatch):
    """A function that replaces `java`, with which some suites start ZooKeeper, with a command."""

    def replace(command):
        (tmp_path / "java").write_text(f"#!/bin/sh\nexec {command}\n")
        (tmp_path / "java").chmod(0o755)
        monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    return replace


def patch(file, replacements):
    text = file.read_text()
    for old, new in replacements.items():
        text = text.replace(old, new)
    file.write_text(text)


def crate(name, version):
    """Return a directory with a copy of a published crate."""
    run("cargo", "init", "--quiet", "--vcs", "none", "download")
    run("cargo", "add", "--quiet", f"{name}@={version}", cwd="download")
    crates = json.loads(output("cargo", "metadata", "--format-version=1", cwd="download"))
    manifest = next(it["manifest_path"] for it in crates["packages"] if it["name"] == name)
    return shutil.copytree(Path(manifest).parent, Path(name))


def test_kazoo(replace_java, tmp_path, options):
    replace_java(f'"{sys.executable}" "{ADAPTERS}/kazoo_java.py" "$@"')
    variables = {
        # The version selects the tests. The class path is not used.
        "ZOOKEEPER_VERSION": os.environ.get("ZOOKEEPER_VERSION", "3.8.0"),
        "ZOOKEEPER_CLASSPATH": "none",
        "SUITE_LOGS": tmp_path,
    }
    arguments = ["-ra", "--timeout=180", "--timeout-method=thread"]
    arguments += ["-k", options.suite_filter, packages.site_packages("kazoo-suite") / "kazoo/tests"]
    run(packages.python("kazoo-suite") / "python", *PYTEST, *arguments, env=variables)


@pytest.mark.settings(*SUITE_SETTINGS)
def test_aiozk(servers):
    # One test waits for 990 of its 1,000 events, and then expects all. It now waits for the rest.
    source = shutil.copytree(packages.site_packages("aiozk") / "aiozk", Path("aiozk"))
    check = "assert len(out) == num * 2\n"
    wait = """async with asyncio.timeout(60):
        while len(out) < num * 2:
            await asyncio.sleep(0.1)
    """
    patch(source / "test/test_watchers.py", {check: wait + check})

    def suite(hosts, _):
        # The suite uses `ZK_HOST:ZK_PORT` as the connect string.
        host, port = hosts.rsplit(":", 1)
        command = [packages.python("aiozk") / "python", *PYTEST, "-o", "asyncio_mode=auto"]
        run(*command, source, env={"ZK_HOST": host, "ZK_PORT": port})

    run_suite(servers, suite)


@pytest.mark.settings(*SUITE_SETTINGS)
def test_node_native(servers):
    modules = packages.npm("node-native")
    command = ["node", modules / "ava/entrypoints/cli.js", "tests/integration/*.js", "--"]
    run_suite(servers, lambda hosts, _: run(*command, hosts, cwd=modules / "zookeeper"))


def test_go(replace_java, spawn, tmp_path):
    """Run the suite of samuel/go-zookeeper, the predecessor of go-zookeeper/zk."""
    packages.debian("go")
    module = "github.com/samuel/go-zookeeper/zk"
    source = shutil.copytree(f"/usr/share/gocode/src/{module}", Path("zk"))
    # The suite starts each server as `java -jar JAR server CONFIG`, and looks for the JAR first.
    os.makedirs("contrib/fatjar")
    Path("contrib/fatjar/zookeeper-0-fatjar.jar").touch()
    replace_java('"$KEEPRIGHT" server --config "$4" -Dadmin.enableServer=false')
    # It detects a running server by `srvr`, whose date and latency format changed in ZooKeeper 3.6.
    formats = {
        r"(\d\d/\d\d/\d\d\d\d ": r"(\d+-\d+-\d+ ",
        "01/02/2006 15:04": "2006-01-02 15:04",
        r"/(\d+)/(\d+)`": r"/(\d+)[.\d]*/(\d+)`",
    }
    patch(source / "flw.go", formats)
    # After this kill, a request fails unless the client has already noticed the closed connection.
    kill = "ts.Servers[serverIndex].Srv.Stop()"
    wait = "for zk.Server() == currentServer { time.Sleep(time.Millisecond) }"
    patch(source / "dnshostprovider_test.go", {kill: f"{kill}; {wait}"})
    # One test expects the old `srvr` format, one reads an ACL without permission, which ZooKeeper
    # no longer allows, and two compare errors of old Go versions.
    skipped = ["FLWSrvr", "Auth", "EncodeShortBuffer", "DecodeShortBuffer"]
    for file in source.glob("*_test.go"):
        patch(file, {f"func Test{name}(": f"func skip{name}(" for name in skipped})

    run("go", "mod", "init", module, cwd=source)
    variables = {"ZOOKEEPER_PATH": tmp_path, "CGO_ENABLED": "0"}
    suite = spawn(
        "go", "test", "-vet=off", "-count=1", ".", cwd=source, env=variables, process_group=0
    )
    try:
        assert suite.wait() == 0
    finally:
        # The suite leaves some servers running.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(suite.pid, signal.SIGTERM)


@pytest.mark.parametrize("name, version", [("zookeeper", "0.8.0"), ("zookeeper-async", "5.0.0")])
def test_rust(replace_java, name, version):
    replace_java(f'"{sys.executable}" "{ADAPTERS}/rust_java.py" "$@"')
    source = crate(name, version)
    if name == "zookeeper":
        # Rust 1.100 no longer infers the type `()` for an unused response.
        calls = ["(OpCode::AddWatch,", "(OpCode::RemoveWatches,"]
        patch(
            source / "src/zookeeper.rs", {f"request{it}": f"request::<_, ()>{it}" for it in calls}
        )
    run("cargo", "test", "--quiet", "--tests", cwd=source)


def test_rust_zookeeper_client():
    source = crate("zookeeper-client", "0.11.3")
    # The suite starts containers through an unpublished crate. Ours starts keepright instead.
    with open(source / "Cargo.toml", "a") as manifest:
        manifest.write(f'\n[dev-dependencies.testcontainers]\npath = "{HERE}/containers"\n')
    # One test expects ZooKeeper 3.4. Another needs a server that requires SASL but has no users,
    # which keepright rejects.
    skipped = ["--skip", "old_server", "--skip", "test_auth_failed"]
    command = ["cargo", "test", "--quiet", "--test", "zookeeper", "--features", "tokio"]
    run(*command, "--", *skipped, cwd=source, env={"CARGO_PROFILE_DEV_LTO": "off"})


def test_rust_tokio_zookeeper(servers):
    source = crate("tokio-zookeeper", "0.4.0")
    replacements = {
        '"127.0.0.1:2181".parse()': 'std::env::var("HOST").unwrap().parse()',
        "Level::DEBUG": "Level::WARN",
    }
    patch(source / "src/lib.rs", replacements)
    run_suite(servers, lambda _, host: run("cargo", "test", "-q", cwd=source, env={"HOST": host}))


def test_clickhouse_keeper():
    """The tests come from GitHub, or from the directory in the variable KEEPER_TESTS."""

    def download(directory):
        site = "https://raw.githubusercontent.com/ClickHouse/ClickHouse"
        for name, commit in KEEPER_TESTS.items():
            url = f"{site}/{commit}/tests/integration/{name}/test.py"
            urllib.request.urlretrieve(url, directory / f"{name}.py")

    tests = os.environ.get("KEEPER_TESTS") or packages.cached("keeper", str(KEEPER_TESTS), download)
    # These tests expect behaviour in which ClickHouse Keeper differs from ZooKeeper 3.9.5 and
    # keepright: validation of digest credentials, the error for an ACL without a name, and `exists`
    # without read permission.
    selection = "not (bad_auth_5 or bad_auth_6 or bad_auth_10 or partial_auth)"
    run(sys.executable, *PYTEST, "--tb=short", tests, "-k", selection)
