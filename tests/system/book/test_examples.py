"""Packages the test kits for Java, Node.js and Python, and runs their examples and tests."""

import re
import shutil
import sys
from pathlib import Path

import pytest

from harness import ROOT, packages
from harness.documents import code_blocks
from harness.process import attempt, run

HERE = Path(__file__).parent
JUNIT_JARS = "junit-jupiter-* junit-platform-* apiguardian-api opentest4j* open-test-* picocli"


def save_example(page, language, file):
    text = (ROOT / "docs/src/testing" / page).read_text()
    Path(file).write_text("".join(code_blocks(text, language)))


@pytest.fixture(autouse=True)
def without_program(monkeypatch):
    """Each kit must find the program in its own package."""
    monkeypatch.delenv("KEEPRIGHT", raising=False)


def build_package(task, options, directory):
    prebuilt = [f"--binary={options.programs}/keepright"] if options.programs else []
    run("cargo", "xtask", task, directory, *prebuilt, cwd=ROOT)
    return next(directory.iterdir())


@pytest.fixture(scope="module")
def junit(options, classpath, tmp_path_factory):
    """A function that compiles a test class with the jar, runs it, and returns the result."""
    kit = build_package("jar", options, tmp_path_factory.mktemp("jar"))
    found = [Path("/usr/share/java").glob(f"{name}.jar") for name in JUNIT_JARS.split()]
    jars = ":".join([".", str(kit), classpath, *(str(jar) for group in found for jar in group)])

    def run_class(file):
        run("javac", "-proc:none", "-cp", jars, "-d", ".", file)
        launcher = ["org.junit.platform.console.ConsoleLauncher", "--disable-ansi-colors"]
        result = attempt("java", "-cp", jars, *launcher, "--fail-if-no-tests", "-c", file.stem)
        print(result.stdout)
        return result

    return run_class


def test_lock_example_with_junit_and_curator(junit):
    save_example("java.md", "java", "LockTest.java")
    report = junit(Path("LockTest.java")).stdout
    assert re.search(r"naiveLock.* the queue is \[x-0000000000, x-0000000001\]", report)
    assert " 1 tests successful" in report


def test_java_kit(junit):
    assert junit(HERE / "KitTest.java").returncode == 0


def test_npm_package(options, tmp_path):
    package = build_package("npm", options, tmp_path / "package")
    libraries = f"{packages.NPM['node']} {packages.NPM['typescript']}".split()
    run("npm", "install", "--prefix", ".", "--no-audit", "--no-fund", package, *libraries)
    save_example("ensembles.md", "js", "expiry.test.mjs")
    shutil.copy(HERE / "npm_suite.mts", ".")
    run("npx", "tsc", "--strict", "--module", "node16", "npm_suite.mts")
    run("node", "--test", "expiry.test.mjs", "npm_suite.mjs", timeout=120)


@pytest.fixture
def wheel(options, tmp_path):
    return options.wheel or build_package("wheel", options, tmp_path / "package")


def test_wheel_as_a_new_user(wheel):
    save_example("lock.md", "python", "test_lock.py")
    save_example("ensembles.md", "python", "test_ensembles.py")

    run(sys.executable, "-m", "venv", "venv")
    run(
        "venv/bin/python",
        *packages.PIP,
        "install",
        "--no-cache-dir",
        wheel,
        packages.KAZOO,
        "pytest",
    )
    report = attempt("venv/bin/pytest", "--quiet", "--tb=line", "-rf", "test_lock.py").stdout
    assert re.search("^FAILED .*naive_lock", report, re.M)
    assert "the queue is ['x-0000000000', 'x-0000000001']" in report
    assert re.search("^1 failed, 1 passed", report, re.M)

    shutil.copy(HERE / "wheel_suite.py", ".")
    run("venv/bin/pytest", "--quiet", "test_ensembles.py", "wheel_suite.py")
