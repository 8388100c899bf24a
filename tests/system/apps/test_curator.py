"""Runs the recipes of Apache Curator 5.9, and kills the leader twice."""

from pathlib import Path

import pytest

from harness.clients import connected, run_session
from harness.process import run
from harness.runaway import SMALL_MEMORY, filled


def test_recipes(classpath, servers, tmp_path):
    run("javac", "-cp", classpath, "-d", tmp_path, Path(__file__).with_name("Recipes.java"))
    run_session(servers, "java", "Recipes", CLASSPATH=f"{classpath}:{tmp_path}")


@pytest.mark.settings(SMALL_MEMORY)
def test_recipes_beside_a_client_that_fills_the_ensemble(classpath, servers, tmp_path):
    with connected(servers.hosts) as client:
        client.create("/recipes")
    with filled(servers):
        test_recipes(classpath, servers, tmp_path)
