"""Evaluates the JUnit reports of Apache's tests in a folder. It fails if a test fails that is not
listed here, or if a listed test passes."""

import os
import sys
import xml.etree.ElementTree as xml
from pathlib import Path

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


def main():
    passed, failed = set(), set()
    for report in Path(sys.argv[1]).glob("*.xml"):
        for case in xml.parse(report).iter("testcase"):
            name = f"{case.get('classname').rsplit('.')[-1]}.{case.get('name').partition('(')[0]}"
            has_failed = case.find("failure") is not None or case.find("error") is not None
            (failed if has_failed else passed).add(name)
    wrong = sorted(failed - EXPECTED.keys()) + sorted(f"{name}, which should fail" for name in passed & EXPECTED.keys())
    print(f"{len(passed)} tests have passed, {len(failed)} have failed")
    for name in sorted(failed & EXPECTED.keys()):
        print(f"  {name}: {EXPECTED[name]}")
    sys.exit(f"not as expected: {', '.join(wrong)}" if wrong or not passed else 0)


main()
