"""The pytest plugin. pytest loads it automatically when the wheel is installed."""

import pytest

from keepright import Ensemble


def pytest_configure(config):
    config.addinivalue_line(
        "markers", "zookeeper(servers=3, settings={}): configures the zookeeper fixture"
    )


@pytest.fixture
def zookeeper(request):
    """A new keepright.Ensemble of three servers, which is stopped after the test.

    To configure it, mark the test: @pytest.mark.zookeeper(servers=1, settings={"tickTime": 100})
    """
    marker = request.node.get_closest_marker("zookeeper")
    arguments, keywords = (marker.args, marker.kwargs) if marker else ((), {})
    with Ensemble(*arguments, **keywords) as ensemble:
        yield ensemble
