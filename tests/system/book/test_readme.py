"""Compares the test results in the README with their source."""

import re

from harness import ROOT


def test_readme_has_the_results_of_zookeepers_suite():
    """zookeeper/test_apache_suite.py compares the suite's own page with each run."""
    page = (ROOT / "tests/system/zookeeper/suite/README.md").read_text()
    theirs, ours = re.findall(r"passes (\d+ of \d+)", page)
    assert f"| {theirs} | {ours} |" in (ROOT / "README.md").read_text()
