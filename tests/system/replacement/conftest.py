"""The ZooKeeper that the tests replace."""

import pytest
from hosts import cheap_zookeeper


@pytest.fixture
def release():
    """The release of ZooKeeper. A parameter of the same name overrides it."""
    return "3.9"


@pytest.fixture
def zookeeper(release):
    """The command that starts this release."""
    return cheap_zookeeper(release)
