"""Runs Apache ZooKeeper's client-level tests against keepright, and against ZooKeeper as a control.

suite/README.md describes the selection and the adapter. Exactly the tests that suite/expected.toml
lists must fail.
"""

import re
import shutil
import tomllib
from collections import Counter
from pathlib import Path

import pytest

from harness import ROOT, packages
from harness.ensemble import SUPERUSER
from harness.process import run

ADAPTER = Path(__file__).parent / "suite"
EXPECTED = tomllib.loads((ADAPTER / "expected.toml").read_text())
PACKAGES = ["org.apache.zookeeper", "org.apache.zookeeper.test"]
FIXTURES = r"\b(ClientBase|QuorumBase|QuorumUtil|QuorumPeerTestBase)\b"
ROLES = {"leader": "LEADING", "follower": "FOLLOWING", "observer": "OBSERVING"}
# The changes to the tests' source. They are the same for both servers.
EDITS = {
    # Start the members of an ensemble in other processes.
    "new QuorumPeer(peers": "new suite.ExternalPeer(peers",
    "new TestQPMain();": "new suite.ExternalMain();",
    # Read roles, metrics and watches through the client port.
    **{
        f".{role} {old} null": f".getPeerState() {new} suite.ExternalPeer.ServerState.{state}"
        for role, state in ROLES.items()
        for old, new in [("!=", "=="), ("==", "!=")]
    },
    "MetricsUtils.currentServerMetrics(": "org.apache.zookeeper.Queries.metrics(",
    "isServerSessionWatcher(zk.getSessionId(),": "Queries.hasWatch(zk,",
    # JUnit's timeout cannot interrupt this wait.
    "expired.join()": "expired.get(20, TimeUnit.SECONDS)",
    # The other providers need a native library that the client's class path lacks.
    "SslProvider.values()": "new SslProvider[] {SslProvider.JDK}",
    # This class does not exist. ZooKeeper ignores it, and keepright would not start (D48).
    "org.apache.zookeeper.test.InvalidAuthProvider": "",
}
JARS = """
    junit-jupiter-api junit-jupiter-engine junit-jupiter-params junit-platform-commons
    junit-platform-engine junit-platform-launcher apiguardian-api opentest4j univocity-parsers
    mockito-core byte-buddy byte-buddy-agent objenesis hamcrest bcprov bcpkix bcutil
    slf4j-api logback-core logback-classic commons-collections4 junit4 junit-vintage-engine
"""
JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
# The tests mostly wait, so several JVMs share them.
JVMS = 6
SERVERS = ["keepright", "control"]


@pytest.mark.parametrize("server", SERVERS)
def test_apache_suite(server, request, options, classes, environment, spawn, tmp_path):
    if server == "keepright":
        environment = environment | {"SERVER_PROGRAM": request.getfixturevalue("keepright")}
    results = run_classes(server, classes, environment, spawn, tmp_path)
    # ZooKeeper's own start sometimes misses a test's deadline. Such a failure shows nothing about
    # keepright, so its class gets a second run. A failure with keepright always counts.
    if server == "control" and (unlisted := unlisted_failures(server, results)):
        print(f"ZooKeeper runs the classes of these tests once more: {unlisted}")
        failed = set(map(class_of, unlisted))
        again = [name for name in classes if name.split(".")[-1] in failed]
        results = [row for row in results if class_of(row[0]) not in failed]
        results += run_classes(server, again, environment, spawn, tmp_path / "again")
    check_results(server, results, options.suite_filter.split())


def run_classes(server, classes, environment, spawn, parent):
    """Run the test classes, and return a row (test, outcome, error) for each test."""
    runners = {}
    for index in range(min(JVMS, len(classes))):
        directory = parent / str(index)
        shutil.copytree(packages.zookeeper_tests() / "resources/data", directory / "data")
        properties = [
            f"-Dzookeeper.{SUPERUSER}",
            f"-Dbuild.test.dir={directory}",
            f"-Dtest.data.dir={directory}/data",
            # Each JVM of both runs has its own range of ports.
            f"-Dtest.junit.threads={2 * JVMS}",
            f"-Dzookeeper.junit.threadid={SERVERS.index(server) * JVMS + index + 1}",
            "-Djunit.jupiter.execution.timeout.default=15m",
            # In this mode, which is its default, the client of 3.9.5 does not use DIGEST-MD5.
            "-Dzookeeper.fips-mode=false",
            # The tests expect the host name checks of ZooKeeper 3.9.3 and Netty 4.1.
            "-Dzookeeper.ssl.allowReverseDnsLookup=true",
            "-Dio.netty.handler.ssl.defaultEndpointVerificationAlgorithm=NONE",
        ]
        command = ["java", "-ea", *properties, "suite.Runner", *classes[index::JVMS]]
        log = directory / "tests.log"
        runners[directory] = spawn(*command, cwd=directory, env=environment, log=log)

    results = []
    for directory, runner in runners.items():
        runner.wait(3600)
        *lines, last = (directory / "results.tsv").read_text().splitlines()
        assert last == "end", f"the JVM ended early; see {directory}/tests.log"
        results += [line.split("\t") for line in lines]
    reported = {class_of(test) for test, _, _ in results}
    assert reported == {name.split(".")[-1] for name in classes}, "a class has run no test"
    return results


def class_of(test):
    return test.split(".")[0]


def listed_failures(server):
    """Return a part of the error of each test that is expected to fail."""
    groups = [group for group in EXPECTED["failure"] if server in group["servers"]]
    return {test: error for group in groups for test, error in group["tests"].items()}


def unlisted_failures(server, results):
    """Return the error of each test that has failed in another way than expected."""
    listed = listed_failures(server)
    return {
        test: error
        for test, outcome, error in results
        if outcome == "failed" and not (test in listed and listed[test] in error)
    }


def check_results(server, results, only_classes):
    """Compare the results with the expected failures and with suite/README.md."""
    expected = {
        test
        for test in listed_failures(server)
        if not only_classes or class_of(test) in only_classes
    }
    varying = {test for it in EXPECTED["failure"] if it.get("varies") for test in it["tests"]}
    failed = {test for test, outcome, _ in results if outcome == "failed"}
    stale = expected - failed - (varying & {test for test, _, _ in results})
    problems = [f"{test} is listed, but did not fail" for test in stale]
    for test, error in unlisted_failures(server, results).items():
        problems.append(f"{test} failed with an unlisted error: {error}")

    counts = Counter("failed" if test in expected else outcome for test, outcome, _ in results)
    print(f"{server}: {dict(counts)}")
    assert not problems, "\n".join(sorted(problems))
    if not only_classes:
        count = f"{counts['passed']} of {counts['passed'] + counts['failed']}"
        readme = ROOT / "tests/system/zookeeper/suite/README.md"
        assert count in readme.read_text(), f"{readme} lacks the count {count}"


@pytest.fixture(scope="module")
def classes(options):
    """The full names of the selected test classes."""
    names, texts = {}, {}
    for package in PACKAGES:
        for file in packages.zookeeper_tests().glob(f"java/{package.replace('.', '/')}/*Test.java"):
            names[file.stem] = f"{package}.{file.stem}"
            texts[file.stem] = file.read_text()

    def has_fixture(name):
        parent = re.search(rf"class {name} extends (\w+Test)\b", texts[name])
        return re.search(FIXTURES, texts[name]) or (parent and has_fixture(parent[1]))

    candidates = set(filter(has_fixture, names))
    omitted = {name for group in EXPECTED["omitted"] for name in group["classes"]}
    chosen = set(options.suite_filter.split())
    unknown = (omitted | chosen) - candidates
    assert not unknown, f"expected.toml or --suite-filter names unknown classes: {unknown}"
    return [names[name] for name in sorted(chosen or candidates - omitted)]


@pytest.fixture(scope="module")
def environment(classes, classpath, tmp_path_factory):
    """Compile the tests and the adapter, and return the variables with which they run."""
    build = tmp_path_factory.mktemp("build")
    sources = shutil.copytree(packages.zookeeper_tests() / "java", build / "java")
    for file in sources.rglob("*.java"):
        text = file.read_text()
        for old, new in EDITS.items():
            text = text.replace(old, new)
        file.write_text(text)

    jars = [f"/usr/share/java/{jar}.jar" for jar in JARS.split()]
    zookeeper = ":".join(map(str, Path(classpath).parent.glob("zookeeper-*.jar")))
    variables = {
        "JAVA_TOOL_OPTIONS": f"{JVM} -Dfile.encoding=UTF-8",
        "CLASSPATH": ":".join([f"{build}/classes", *jars, classpath]),
        "SERVER_CLASSES": f"{build}/classes:{zookeeper}",
        "TEST_CLASSES": ":".join([f"{build}/listeners", f"{build}/classes", zookeeper, *jars]),
    }
    javac = ["javac", "-g", "-nowarn", "-proc:none", "-d"]
    files = [*ADAPTER.glob("*.java"), *(name.replace(".", "/") + ".java" for name in classes)]
    run(*javac, build / "classes", "-sourcepath", ".", *files, cwd=sources, env=variables)
    # Finding the source line of each log message is expensive.
    logging = (packages.zookeeper_tests() / "resources/logback.xml").read_text()
    (build / "classes/logback.xml").write_text(logging.replace("%C{1}@%L", "%logger{0}"))

    # These classes hide ZooKeeper's own from the tests, but not from the control's servers.
    for name in ("NIOServerCnxnFactory", "NettyServerCnxnFactory"):
        declaration = f"public class {name} extends suite.ExternalListener {{}}"
        (build / f"{name}.java").write_text(f"package org.apache.zookeeper.server; {declaration}")
    run(*javac, build / "listeners", *build.glob("*.java"), env=variables)
    return variables
