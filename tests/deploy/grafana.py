"""Renders the dashboard with data that Prometheus collected during a leader failure and restart."""

import json
import os
import subprocess
import sys
import tempfile
import time

from chromium import Browser
from prometheus import DEPLOY, ask, wait_for, watched


def load(binary, hosts, *options):
    subprocess.run([binary, "bench", hosts, "--clients", "6", *options], check=True, stdout=subprocess.DEVNULL)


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


def main(binary, script, picture):
    with open(f"{DEPLOY}/grafana/keepright.json") as file:
        dashboard = json.load(file)
    with watched(binary) as (ensemble, metrics, port):
        begin = time.time()
        former = ensemble.leader()
        load(binary, ensemble.hosts, "--seconds", "8", "--reads", "50")
        ensemble.kill(former)
        load(binary, ensemble.hosts, "--seconds", "6")
        ensemble.start(former)
        leader = ensemble.wait_serving()
        location = f"127.0.0.1:{metrics[leader - 1]}"
        is_known = lambda: len(ask(port, "query", query="uptime")["result"]) == 3
        wait_for("all servers are asked again", is_known)
        end = time.time()
        results = {panel["id"]: list(responses(port, panel, begin, end)) for panel in dashboard["panels"]}
    work = tempfile.mkdtemp(prefix="keepright-grafana-")
    page = os.path.join(work, "page.html")
    with open(page, "w") as file:
        data = json.dumps({"dashboard": dashboard, "responses": results, "begin": begin, "end": end})
        file.write(f"<!doctype html><meta charset=utf-8><link rel=stylesheet href='file://{script}.css'><body>")
        file.write(f"<script>var results = {data}</script><script src='file://{script}.js'></script>")
    browser = Browser(os.path.join(work, "profile"), 1420, 1710)
    try:
        browser.open(f"file://{page}")
        charts = sum(panel["type"] == "timeseries" for panel in dashboard["panels"])
        browser.until(f"document.querySelectorAll('.u-over, .nothing').length >= {charts}")
        time.sleep(1)  # Lines are drawn after that.
        browser.picture(picture)
        panels = browser.value("[...document.querySelectorAll('[data-panel]')].map(it => [it.dataset.panel, it.innerText])")
        assert not browser.script_errors, browser.script_errors
    finally:
        browser.close()
    assert len(panels) == len(dashboard["panels"])
    empty = [title for title, text in panels if "No data" in text]
    assert not empty, f"nothing is drawn: {empty}"
    # The former leader was also a leader during this interval.
    assert dict(panels)["Leader"].split() == ["Leader", location], dict(panels)["Leader"]
    print(f"every panel shows something; the picture is {picture}")


main(*sys.argv[1:])
