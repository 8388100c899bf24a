"""A pytest plugin that marks the tests of kazoo's suite that keepright is known to fail.

Each reason names an entry of spec/deviations.toml. The suite fails if such a test passes.
"""

import pytest

DEVIATIONS = {
    "TestReconfig::test_add_remove_observer": "D126: the test adds an observer at 0.0.0.0"
}


def pytest_collection_modifyitems(items):
    for item in items:
        if reason := DEVIATIONS.get(item.nodeid.partition("::")[2]):
            item.add_marker(pytest.mark.xfail(reason=reason, strict=True))
