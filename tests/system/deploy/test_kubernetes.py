"""Validates the Helm chart and the other manifests. The tests in cluster/ run the chart."""

import os
import shutil
from pathlib import Path

import pytest

from harness import ROOT, packages
from harness.process import attempt, output, run

CHART = ROOT / "deploy/helm/keepright"


@pytest.fixture(autouse=True)
def helm(monkeypatch):
    if not shutil.which("helm"):
        monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{packages.conda('helm')}")


@pytest.mark.parametrize("version", ["1.31", "1.37"])
def test_manifests_match_the_schemas(version):
    run("helm", "lint", "--strict", CHART)
    values = [
        "--set=replicas=1,spread.nodes=ScheduleAnyway,existingSecret=own",
        "--set=storage.className=fast,config.secureClientPort=2281,tlsSecret=own",
        "--set=maintenance=true,backup.claim=own",
    ]
    Path("default.yaml").write_text(output("helm", "template", "keepright", CHART))
    Path("other.yaml").write_text(output("helm", "template", "other", CHART, *values))
    files = ["default.yaml", "other.yaml", *ROOT.glob("deploy/kubernetes/*.yaml")]
    validate = packages.python("kubernetes") / "kubernetes-validate"
    run(validate, "--strict", "--kubernetes-version", version, *files)


def test_a_numeric_tag_keeps_its_digits():
    assert '"keepright:20260101"' in output(
        "helm", "template", CHART, "--set-json=image.tag=20260101"
    )


@pytest.mark.parametrize(
    "value",
    [
        "replicas=2",
        "image.tga=1",
        "backup.keep=0",
        "resources.limits.memory=512m",
        "config.tickTime=soon",
        "config.tickTime=2",
        "config.dataDir=/tmp",
        "config.secureClientPort=8080",
    ],
)
def test_an_invalid_value_is_named(value):
    ended = attempt("helm", "template", CHART, f"--set={value}")
    assert ended.returncode and value.split("=")[0].split(".")[-1] in ended.stdout
