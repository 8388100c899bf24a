"""Scrapes real servers with Prometheus, and checks that each panel has data and that alerts
fire."""

import contextlib
import json
import os
import subprocess
import sys
import time
import urllib.parse
import urllib.request

from ensemble import Ensemble, free_ports

DEPLOY = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../deploy")
PROVIDER = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"


def ask(port, path, **query):
    url = f"http://127.0.0.1:{port}/api/v1/{path}?{urllib.parse.urlencode(query)}"
    with urllib.request.urlopen(url, timeout=10) as response:
        return json.load(response)["data"]


def wait_for(what, condition, limit=60):
    deadline = time.monotonic() + limit
    while True:
        try:
            if found := condition():
                return found
        except OSError:
            pass  # Prometheus is still starting.
        assert time.monotonic() < deadline, f"{what}: not within {limit} s"
        time.sleep(0.5)


def expressions():
    """Return the panels' queries as Grafana would send them."""
    with open(f"{DEPLOY}/grafana/keepright.json") as file:
        panels = json.load(file)["panels"]
    for panel in panels:
        for target in panel["targets"]:
            expression = target["expr"].replace("$job", "keepright").replace("$__rate_interval", "10s")
            yield panel["title"], expression


@contextlib.contextmanager
def watched(binary):
    """Start three servers and a Prometheus that scrapes them every second. Yields the ensemble, its
    metrics ports and the port of Prometheus."""
    *metrics, port = free_ports(4)
    ensemble = Ensemble(binary, lines=lambda sid: [PROVIDER, f"metricsProvider.httpPort={metrics[sid - 1]}"])
    ensemble.start_all()
    ensemble.wait_serving()
    config = os.path.join(ensemble.dir, "prometheus.yml")
    with open(config, "w") as file:
        targets = [f"127.0.0.1:{port}" for port in metrics]
        scrape = {"job_name": "keepright", "static_configs": [{"targets": targets}]}
        # JSON is valid YAML.
        interval = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        json.dump({"global": interval, "rule_files": [f"{DEPLOY}/prometheus/keepright.rules.yml"], "scrape_configs": [scrape]}, file)
    with open(os.path.join(ensemble.dir, "prometheus.log"), "wb") as log:
        options = [f"--config.file={config}", f"--storage.tsdb.path={ensemble.dir}/tsdb", f"--web.listen-address=127.0.0.1:{port}"]
        prometheus = subprocess.Popen(["prometheus", *options], stdout=log, stderr=log)
    try:
        yield ensemble, metrics, port
    finally:
        prometheus.terminate()
        prometheus.wait(30)
        ensemble.stop_all()


def main(binary):
    with watched(binary) as (ensemble, _, port):
        for title, expression in expressions():
            # A rate needs at least two samples.
            wait_for(f"{title}: {expression}", lambda: ask(port, "query", query=expression)["result"])
        alerts = lambda: {alert["labels"]["alertname"] for alert in ask(port, "alerts")["alerts"]}
        assert not alerts(), alerts()
        leader = ensemble.leader()
        followers = [sid for sid in ensemble.ids if sid != leader]
        ensemble.kill(followers[0])
        wait_for("a follower that is out", lambda: {"KeeprightServerGone", "KeeprightFollowerOut"} <= alerts())
        assert "KeeprightNoLeader" not in alerts()
        ensemble.kill(followers[1])
        wait_for("no leader", lambda: {"KeeprightNoLeader", "KeeprightServerNotServing"} <= alerts())
    print("every panel has values, and the alerts detect a missing server")


if __name__ == "__main__":
    main(sys.argv[1])
