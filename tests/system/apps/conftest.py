"""The installation that the tests of Solr and Kafka share."""

import os

import pytest

from harness import packages


@pytest.fixture
def solr(monkeypatch):
    """The directory of Solr, which also contains Kafka's broker. Selects the Java that it needs."""
    prefix = packages.conda("solr").parent
    monkeypatch.setenv("JAVA_HOME", f"{prefix}/lib/jvm")
    monkeypatch.setenv("PATH", f"{prefix}/lib/jvm/bin", prepend=os.pathsep)
    # These processes are too short-lived to benefit from the optimizing compiler.
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1")
    return prefix / "libexec/apache-solr"
