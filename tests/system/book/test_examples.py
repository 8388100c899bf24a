"""Runs the Java and Python examples of the book's chapters about test ensembles."""

import os
import re
import shutil
import sys
import time
from pathlib import Path

import pytest

from harness import ROOT, packages
from harness.documents import code_blocks
from harness.process import attempt, output, run

FIRST_USE_LIMIT_S = 30


def save_example(page, language, file):
    text = (ROOT / "docs/src/testing" / page).read_text()
    Path(file).write_text("".join(code_blocks(text, language)))


def test_lost_response_with_curator(keepright, classpath, monkeypatch):
    save_example("ensembles.md", "java", "LostResponse.java")
    monkeypatch.setenv("PATH", os.path.dirname(keepright), prepend=os.pathsep)
    lines = output("java", "-cp", classpath, "LostResponse.java").splitlines()
    assert "plain: 2, protected: 1" in lines


@pytest.fixture
def wheel(options, tmp_path):
    if options.wheel:
        return options.wheel
    prebuilt = [f"--binary={options.programs}/keepright"] if options.programs else []
    run("cargo", "xtask", "wheel", tmp_path, *prebuilt, cwd=ROOT)
    return next(tmp_path.glob("*.whl"))


def test_wheel_as_a_new_user(wheel, monkeypatch):
    save_example("lock.md", "python", "test_lock.py")
    save_example("ensembles.md", "python", "test_ensembles.py")
    # The fixture must find the program in the wheel.
    monkeypatch.delenv("KEEPRIGHT", raising=False)

    start = time.monotonic()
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
    seconds = time.monotonic() - start
    print(f"The installation and the example took {seconds:.0f} s.")
    assert re.search("^FAILED .*naive_lock", report, re.M)
    assert "the queue is ['x-0000000000', 'x-0000000001']" in report
    assert re.search("^1 failed, 1 passed", report, re.M)

    shutil.copy(Path(__file__).with_name("wheel_suite.py"), ".")
    run("venv/bin/pytest", "--quiet", "test_ensembles.py", "wheel_suite.py")
    assert seconds < FIRST_USE_LIMIT_S
