"""Runs the recipes of Apache Curator 5.9, and kills the leader twice."""

from pathlib import Path

from harness.clients import run_session
from harness.process import run


def test_recipes(classpath, servers, tmp_path):
    run("javac", "-cp", classpath, "-d", tmp_path, Path(__file__).with_name("Recipes.java"))
    run_session(servers, "java", "Recipes", CLASSPATH=f"{classpath}:{tmp_path}")
