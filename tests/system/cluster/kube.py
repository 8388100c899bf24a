"""Runs kubectl, Helm and the book's commands in a new namespace, while a client writes."""

import contextlib
import json
import os
import re
import secrets
import threading
from pathlib import Path

import pytest
import yaml
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from harness import ROOT
from harness.clients import connected
from harness.documents import code_blocks
from harness.process import attempt, eventually, output

PAGES = [ROOT / "docs/src/operators/kubernetes.md", ROOT / "docs/src/operators/statefulset.md"]
needs_cluster = pytest.mark.skipif("IN_TEST_CLUSTER" not in os.environ, reason="use cluster/run.sh")


@contextlib.contextmanager
def namespace():
    """Create a namespace, and make it the default of kubectl and Helm."""
    name = f"test-{secrets.token_hex(4)}"
    config = yaml.safe_load(kubectl("config view --flatten"))
    config["contexts"][0]["context"]["namespace"] = name
    Path("kubeconfig").touch(0o600)
    Path("kubeconfig").write_text(yaml.safe_dump(config))
    Path("deploy").symlink_to(ROOT / "deploy")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECONFIG", os.path.abspath("kubeconfig"))
        kubectl(f"create namespace {name}")
        try:
            yield name
        finally:
            print(kubectl("get pods"))
            for pod in kubectl("get pods --output name").split():
                Path(f"{Path(pod).name}.log").write_text(attempt("kubectl", "logs", pod).stdout)
            kubectl(f"delete namespace {name} --wait=false")


def kubectl(words, *more, **options):
    return output("kubectl", *words.split(), *more, timeout=600, **options)


def get(what):
    return json.loads(kubectl(f"get {what} --output json"))


def wait_for(condition, description):
    return eventually(condition, description, limit=400, interval=4)


def follow(*titles):
    """Run the commands under these headings of the book in one shell, and return their output."""
    parts = [part for page in PAGES for part in re.split(r"\n##+ ", page.read_text())]
    sections = dict(part.split("\n", 1) for part in parts)
    blocks = [block for title in titles for block in code_blocks(sections[title], "sh")]
    # `set -e` ignores a failure on the left of `&&`.
    script = "".join(f"{block}test $? = 0\n" for block in blocks)
    ended = attempt("timeout", "900", "bash", "-euo", "pipefail", "-c", script)
    print(ended.stdout)
    assert blocks and ended.returncode == 0, titles
    return ended.stdout


def service(name):
    return get(f"service {name}")["spec"]["clusterIP"]


def children(pod):
    """Return the children of the root on one server."""
    with connected(get(f"pod {pod}")["status"]["podIP"]) as client:
        client.sync("/")
        return set(client.get_children("/"))


class Writer(contextlib.ExitStack):
    """Creates two znodes per second in one session, which has Kafka's default timeout."""

    def __init__(self, host):
        super().__init__()
        retry = {"max_tries": -1, "max_delay": 1}
        self.client = self.enter_context(connected(host, 18, connection_retry=retry))
        self.acknowledged = [self.client.retry(self.client.create, "/session", ephemeral=True)]
        self.is_done = threading.Event()
        thread = threading.Thread(target=self._write)
        thread.start()
        self.callback(thread.join)
        self.callback(self.is_done.set)

    def _write(self):
        while not self.is_done.wait(0.5):
            with contextlib.suppress(KazooException, KazooTimeoutError):
                request = self.client.create_async("/n-", sequence=True)
                self.acknowledged.append(request.get(timeout=10))

    def check(self, *pods, writes=2):
        """Wait for more writes. Each pod must have all of them, and the session's ephemeral."""
        goal = len(self.acknowledged) + writes
        wait_for(lambda: len(self.acknowledged) >= goal, "writes succeed")
        names = {path[1:] for path in self.acknowledged[:goal]}
        for pod in pods:
            assert not names - children(pod), pod
