"""Runs those tests of Apache ZooKeeper 3.9.5 that use only the client port against keepright.

Exactly the tests in EXPECTED must fail. The source comes from GitHub, or from the Git repository in
the variable ZOOKEEPER_SOURCE.
"""

import os
import shutil
import xml.etree.ElementTree as xml
from pathlib import Path

from harness import packages
from harness.ensemble import SUPERUSER
from harness.process import run

HERE = Path(__file__).parent
TAG = "release-3.9.5"
# The other tests inspect the server's internals or need Java-only components.
CLASSES = """
    GetAllChildrenNumberTest GetEphemeralsTest ZKUtilTest ZooKeeperTest test.ACLRootTest
    test.AsyncOpsTest test.AuthTest test.CheckTest test.ChrootTest test.ClientTest test.CreateTest
    test.DigestAuthDisabledTest test.EnforceQuotaTest test.EnsembleAuthTest test.FourLetterWordsTest
    test.FourLetterWordsWhiteListTest test.GetChildren2Test test.KeyAuthClientTest
    test.MultiAsyncTransactionTest test.MultiOperationTest test.NullDataTest
    test.PersistentRecursiveWatcherTest test.PersistentWatcherACLTest test.PersistentWatcherTest
    test.ServerCnxnTest test.SessionInvalidationTest test.SessionTimeoutTest test.StatTest
    test.SyncCallTest test.WatcherFuncTest test.WatcherTest
"""
JARS = """
    junit-jupiter-api junit-jupiter-engine junit-jupiter-params junit-platform-commons
    junit-platform-console junit-platform-engine junit-platform-launcher junit-platform-reporting
    apiguardian-api opentest4j opentest4j-reporting-events opentest4j-reporting-schema picocli
    univocity-parsers mockito-core byte-buddy byte-buddy-agent objenesis hamcrest
"""

INSIDE = "looks into the server's process"
JAVA = "expects the Java version in `envi`"
EXPECTED = {
    "CheckTest.testCluster": INSIDE,
    "CheckTest.testClusterDatabaseReloadAfterCheck": INSIDE,
    "ClientTest.testNonExistingOpCode": "D37 in spec/deviations.toml",
    "ClientTest.testPathValidation": INSIDE,
    "FourLetterWordsTest.testFourLetterWords": JAVA,
    "FourLetterWordsTest.testSetTraceMask": "there is no trace mask",
    "FourLetterWordsWhiteListTest.testFourLetterWordsEnableAllCommandsThroughAsterisk": JAVA,
    "FourLetterWordsWhiteListTest.testFourLetterWordsEnableAllCommandsThroughExplicitList": JAVA,
    "WatcherTest.testWatcherCount": INSIDE,
    "KeyAuthClientTest.testAuth": "the provider of the scheme `key`, an example, is not supported",
}
if os.geteuid() == 0:
    EXPECTED["ZKUtilTest.testUnreadableFileInput"] = "root may read every file"


def clone(directory):
    site = "https://github.com/apache/zookeeper"
    run("git", "clone", "--quiet", "--depth=1", "--branch", TAG, site, directory)


def test_apache_suite(keepright, classpath, options, tmp_path):
    packages.debian("junit")
    source = os.environ.get("ZOOKEEPER_SOURCE") or packages.cached("zookeeper-source", TAG, clone)
    archive = tmp_path / "tests.tar"
    run("git", "-C", source, "archive", "-o", archive, TAG, "zookeeper-server/src/test/java")
    run("tar", "-xf", archive, "--strip-components=4")
    # Replace the class that reads the server's state through JMX.
    shutil.copy(HERE / "JMXEnv.java", "org/apache/zookeeper/test")

    jars = ":".join(["classes", classpath, *(f"/usr/share/java/{jar}.jar" for jar in JARS.split())])
    classes = [f"org.apache.zookeeper.{name}" for name in (options.suite_filter or CLASSES).split()]
    files = [HERE / "Keepright.java", *(name.replace(".", "/") + ".java" for name in classes)]
    run("javac", "-nowarn", "-proc:none", "-d", "classes", "-cp", jars, "-sourcepath", ".", *files)

    properties = [
        "-Dzookeeper.serverCnxnFactory=Keepright",
        "-Dzookeeper.4lw.commands.whitelist=*",
        f"-Dzookeeper.{SUPERUSER}",
        f"-Dbuild.test.dir={tmp_path}",
        f"-Dtest.data.dir={tmp_path}",
    ]
    junit = [
        "org.junit.platform.console.ConsoleLauncher",
        "--disable-banner",
        "--disable-ansi-colors",
        "--details=tree",
        "--reports-dir=reports",
        *(f"--select-class={name}" for name in classes),
    ]
    variables = {"KEEPRIGHT": keepright, "KEEPRIGHT_LOG": tmp_path / "keepright.log"}
    run("java", *properties, "-cp", jars, *junit, env=variables, check=False)
    check_reports()


def check_reports():
    passed, failed = set(), set()
    for report in Path("reports").glob("*.xml"):
        for case in xml.parse(report).iter("testcase"):
            name = f"{case.get('classname').rsplit('.')[-1]}.{case.get('name').partition('(')[0]}"
            has_failed = case.find("failure") is not None or case.find("error") is not None
            (failed if has_failed else passed).add(name)
    print(f"{len(passed)} tests have passed, {len(failed)} have failed")
    for name in sorted(failed & EXPECTED.keys()):
        print(f"  {name}: {EXPECTED[name]}")
    assert passed
    assert not failed - EXPECTED.keys()
    assert not passed & EXPECTED.keys()
