"""Tests the alerts and the dashboard with a real Prometheus that scrapes real servers."""

import contextlib
import json
import os
import shutil
import subprocess
import time
import urllib.parse
import urllib.request
from pathlib import Path

import pytest

from harness import ROOT, packages
from harness.ensemble import free_ports
from harness.process import LIMIT, eventually, run

DEPLOY = ROOT / "deploy"
PROVIDER = (
    "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
)


def ask(port, path, **query):
    url = f"http://127.0.0.1:{port}/api/v1/{path}?{urllib.parse.urlencode(query)}"
    with urllib.request.urlopen(url, timeout=10) as response:
        return json.load(response)["data"]


def expressions():
    """Return the panels' queries as Grafana would send them."""
    with open(f"{DEPLOY}/grafana/keepright.json") as file:
        panels = json.load(file)["panels"]
    for panel in panels:
        for target in panel["targets"]:
            expression = (
                target["expr"].replace("$job", "keepright").replace("$__rate_interval", "10s")
            )
            yield panel["title"], expression


@pytest.fixture
def watched(start_servers, spawn):
    """Start three servers and a Prometheus that scrapes them every second. Returns the ensemble, its
    metrics ports and the port of Prometheus."""
    *metrics, port = free_ports(4)
    ensemble = start_servers(lambda sid: [PROVIDER, f"metricsProvider.httpPort={metrics[sid - 1]}"])
    config = os.path.join(ensemble.dir, "prometheus.yml")
    with open(config, "w") as file:
        targets = [f"127.0.0.1:{port}" for port in metrics]
        scrape = {"job_name": "keepright", "static_configs": [{"targets": targets}]}
        # JSON is valid YAML.
        interval = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        json.dump(
            {
                "global": interval,
                "rule_files": [f"{DEPLOY}/prometheus/keepright.rules.yml"],
                "scrape_configs": [scrape],
            },
            file,
        )
    options = [f"--config.file={config}", f"--web.listen-address=127.0.0.1:{port}"]
    # By default, Debian's build uses one directory for all runs, and would load their samples.
    options.append(f"--storage.tsdb.path={ensemble.dir}/prometheus")
    spawn(packages.prometheus() / "prometheus", *options, log="prometheus.log")

    def is_ready():
        with contextlib.suppress(OSError):
            return ask(port, "query", query="1")

    eventually(is_ready, "Prometheus responds", LIMIT)
    return ensemble, metrics, port


def test_unit_tests_of_the_alerts():
    run(
        packages.prometheus() / "promtool",
        "test",
        "rules",
        DEPLOY / "prometheus/keepright.tests.yml",
    )


def test_panels_have_values_and_alerts_fire(watched):
    ensemble, _, port = watched
    for title, expression in expressions():
        # A rate needs at least two samples.
        eventually(
            lambda: ask(port, "query", query=expression)["result"], f"{title}: {expression}", LIMIT
        )
    alerts = lambda: {alert["labels"]["alertname"] for alert in ask(port, "alerts")["alerts"]}
    assert not alerts(), alerts()
    leader = ensemble.leader()
    followers = [sid for sid in ensemble.ids if sid != leader]
    ensemble.kill(followers[0])
    eventually(
        lambda: {"KeeprightServerGone", "KeeprightFollowerOut"} <= alerts(),
        "a follower that is out",
        LIMIT,
    )
    assert "KeeprightNoLeader" not in alerts()
    ensemble.kill(followers[1])
    eventually(
        lambda: {"KeeprightNoLeader", "KeeprightServerNotServing"} <= alerts(), "no leader", LIMIT
    )


def load(binary, hosts, *options):
    subprocess.run(
        [binary, "bench", hosts, "--clients", "6", *options], check=True, stdout=subprocess.DEVNULL
    )


def responses(port, panel, begin, end):
    """Yield the Prometheus result for each of a panel's queries."""
    for target in panel["targets"]:
        query = target["expr"].replace("$job", "keepright").replace("$__rate_interval", "4s")
        if target.get("instant"):
            found = ask(port, "query", query=query, time=end)["result"]
            series = [{"metric": one["metric"], "values": [one["value"]]} for one in found]
        else:
            series = ask(port, "query_range", query=query, start=begin, end=end, step=1)["result"]
        yield {"target": target, "series": series}


@pytest.fixture
def script(tmp_path):
    """The path, without a suffix, of a script and a style sheet that draw a dashboard.

    They use Grafana's published libraries, because Grafana itself is not available as a package.
    """
    os.symlink(packages.npm("grafana"), "node_modules")
    shutil.copy(Path(__file__).with_name("grafana.jsx"), ".")
    flags = [
        "--bundle",
        "--minify",
        "--jsx=automatic",
        '--define:process.env.NODE_ENV="production"',
    ]
    flags += [f"--loader:.{suffix}=dataurl" for suffix in ("svg", "woff2", "ttf")]
    run(
        "node_modules/.bin/esbuild", "grafana.jsx", *flags, "--outfile=page.js", "--log-level=error"
    )
    return tmp_path / "page"


def test_grafana_draws_a_leader_failure(script, watched, browser, keepright, tmp_path):
    ensemble, metrics, port = watched
    dashboard = json.loads((DEPLOY / "grafana/keepright.json").read_text())
    begin = time.time()
    former = ensemble.leader()
    load(keepright, ensemble.hosts, "--seconds", "8", "--reads", "50")
    ensemble.kill(former)
    load(keepright, ensemble.hosts, "--seconds", "6")
    ensemble.start(former)
    leader = ensemble.wait_serving()
    location = f"127.0.0.1:{metrics[leader - 1]}"
    is_known = lambda: len(ask(port, "query", query="uptime")["result"]) == 3
    eventually(is_known, "all servers are asked again", LIMIT)
    end = time.time()
    results = {
        panel["id"]: list(responses(port, panel, begin, end)) for panel in dashboard["panels"]
    }
    page = tmp_path / "page.html"
    with open(page, "w") as file:
        data = json.dumps(
            {"dashboard": dashboard, "responses": results, "begin": begin, "end": end}
        )
        file.write(
            f"<!doctype html><meta charset=utf-8><link rel=stylesheet href='file://{script}.css'><body>"
        )
        file.write(
            f"<script>var results = {data}</script><script src='file://{script}.js'></script>"
        )
    browser.resize(1420, 1710)
    browser.open(f"file://{page}")
    charts = sum(panel["type"] == "timeseries" for panel in dashboard["panels"])
    browser.until(f"document.querySelectorAll('.u-over, .nothing').length >= {charts}")
    time.sleep(1)  # Lines are drawn after that.
    browser.screenshot("dashboard", whole=False)
    panels = browser.value(
        "[...document.querySelectorAll('[data-panel]')].map(it => [it.dataset.panel, it.innerText])"
    )
    assert len(panels) == len(dashboard["panels"])
    empty = [title for title, text in panels if "No data" in text]
    assert not empty, f"nothing is drawn: {empty}"
    # The former leader was also a leader during this interval.
    assert dict(panels)["Leader"].split() == ["Leader", location], dict(panels)["Leader"]
