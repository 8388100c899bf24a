"""The options, markers and fixtures of the system tests."""

import contextlib
import functools
import inspect
import logging
import os
import random
import signal
import tempfile

import pytest

from harness import ROOT, namespaces, packages, process
from harness.chromium import Browser
from harness.ensemble import Ensemble
from harness.realm import Realm


def pytest_addoption(parser):
    add = parser.getgroup("keepright", "keepright (paths start at the repository's root)").addoption

    def path(text):
        return str(ROOT / text)

    add("--programs", type=path, help="a directory with the three programs (default: build them)")
    add("--static", type=path, help="a static keepright for `deploy` (default: build it)")
    add("--wheel", type=path, help="the wheel for the book's examples (default: build it)")
    add("--book", type=path, help="the result of `cargo xtask book` (default: build it)")
    add("--other", type=path, help="the keepright to upgrade to (default: the same one)")
    add("--screenshots", type=path, help="a directory in which the browser saves screenshots")
    add("--record", action="store_true", help="rewrite the recorded data directories")
    add("--no-skips", action="store_true", help="count a skipped test as a failure")
    add("--seed", type=int, help="the seed of random faults or requests")
    add("--minutes", type=float, help="the duration of a soak test")
    add("--rounds", type=int, help="the rounds of kills, corruption or random requests")
    add("--znodes", type=int, help="the size of a tree that moves to or from ZooKeeper")
    add("--burners", type=int, default=2 * os.cpu_count(), help="the busy processes of an overload")
    add(
        "--longest-pause",
        type=float,
        default=1,
        help="the seconds that a partition may stop writes",
    )
    add("--memory-seconds", type=float, default=60, help="the duration of each test of memory")
    add("--memory-seed", type=int, help="the seed of its operations; default: random")
    add("--all-refusals", action="store_true", help="compare the error codes for a rejection")
    add("--search-seconds", type=float, default=0.5, help="the time for each search in the book")
    add("--suite-filter", default="", help="select tests in kazoo's suite or classes in Apache's")


def pytest_configure():
    # Lost connections are expected.
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    # Let the fixtures stop their processes, as they do after Control-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    for item in items:
        item.add_marker(item.path.relative_to(config.rootpath).parts[0])
    # All tests together take hours.
    has_paths = config.args_source == config.ArgsSource.ARGS
    if not (has_paths or config.option.markexpr or config.option.keyword):
        config.option.markexpr = "quick"


def pytest_runtest_setup(item):
    if item.get_closest_marker("root") and os.geteuid():
        pytest.skip("needs root")
    if item.get_closest_marker("namespaces") and not namespaces.are_available():
        pytest.skip("needs Linux, iproute2 and permission to create namespaces")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped and item.config.option.no_skips:
        report.outcome = "failed"
        report.longrepr = f"--no-skips forbids this: {report.longrepr[-1]}"
    return report


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    """Implement the marker `namespaces`. Fixtures run outside, where they can download packages."""
    if not pyfuncitem.get_closest_marker("namespaces"):
        return None
    arguments = [pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.obj).parameters]
    namespaces.isolated(functools.partial(pyfuncitem.obj, *arguments))
    return True


@pytest.fixture(scope="session")
def options(pytestconfig):
    """The options of the command line."""
    return pytestconfig.option


@pytest.fixture(scope="session")
def keepright(options):
    """The path of the server."""
    return process.locate("keepright", options.programs)


@pytest.fixture(scope="session")
def check(options):
    """The path of the checker."""
    return process.locate("check", options.programs)


@pytest.fixture(scope="session")
def check_server(options):
    """The path of the checker for the service and the storage."""
    return process.locate("check-server", options.programs)


@pytest.fixture(scope="session")
def static_keepright(options):
    """The path of a statically linked server."""
    if not options.static:
        process.run("deploy/static.sh", cwd=ROOT)
    return options.static or ROOT / "target/static/keepright"


@pytest.fixture(scope="session")
def classpath():
    """The class path of ZooKeeper 3.9 and Curator."""
    return packages.zookeeper("3.9")


@pytest.fixture(scope="module", autouse=True)
def module_directory(tmp_path_factory):
    """Hold the temporary files of the fixtures that a module's tests share."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(tempfile, "tempdir", str(tmp_path_factory.mktemp("shared")))
        yield


@pytest.fixture(autouse=True)
def working_directory(tmp_path, monkeypatch):
    """Run each test in an empty directory, which remains with all logs if the test fails."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


@pytest.fixture
def cleanup():
    """An ExitStack that ends with the test."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def spawn(cleanup):
    """A function that starts a process, which is killed at the end of the test."""
    return lambda *command, **more: cleanup.enter_context(process.background(*command, **more))


@pytest.fixture
def start_servers(keepright, cleanup):
    """A function that starts an ensemble, whose servers must stop cleanly at the end."""

    def start(lines=(), count=3, kind=Ensemble):
        return cleanup.enter_context(kind(keepright, count, lines).running())

    return start


@pytest.fixture
def servers(start_servers, request):
    """Three running servers, with the lines of the marker `settings`."""
    return start_servers([line for it in request.node.iter_markers("settings") for line in it.args])


@pytest.fixture
def rng(options):
    """A random number generator whose seed is printed."""
    seed = random.randrange(1 << 32) if options.seed is None else options.seed
    print(f"--seed {seed} repeats the random choices")
    return random.Random(seed)


@pytest.fixture
def browser(tmp_path, options):
    """Headless Chromium. An error in a page's script fails the test."""
    packages.debian("chromium")
    with contextlib.closing(Browser(tmp_path / "profile", options.screenshots)) as browser:
        yield browser
    assert not browser.script_errors


@pytest.fixture
def realm(cleanup, monkeypatch):
    """A Kerberos realm, which this process and its children use."""
    packages.debian("kerberos")
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:/usr/sbin")
    return cleanup.enter_context(Realm(monkeypatch.setenv))
