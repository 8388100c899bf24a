"""Validates the Helm chart and the other manifests, and scales the chart while a client writes.

The test takes the place of Helm's upgrade and of the kubelet. It renders the chart, and runs the
jobs and the pods as local processes, with the rendered arguments and files. Each pod has its own
network namespace. Scheduling and the NetworkPolicy are not tested.
"""

import base64
import os
import shlex
import shutil
import subprocess
import threading
import time
import urllib.request
from pathlib import Path

import pytest
import yaml
from kazoo.client import KazooClient

from harness import ROOT, packages
from harness.network import bridge
from harness.process import output, run, sh

CHART = ROOT / "deploy/helm/keepright"
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
IDS = range(1, 6)
pods = {}


@pytest.fixture(autouse=True)
def helm(monkeypatch):
    if not shutil.which("helm"):
        monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{packages.conda('helm')}")


@pytest.mark.parametrize("version", ["1.31", "1.37"])
def test_manifests_match_the_schemas(version):
    run("helm", "lint", "--strict", CHART)
    values = [
        "--set=replicas=1,spread.nodes=ScheduleAnyway,existingSecret=own",
        "--set=storage.className=fast,config.secureClientPort=2281",
    ]
    Path("default.yaml").write_text(output("helm", "template", "keepright", CHART))
    Path("other.yaml").write_text(output("helm", "template", "other", CHART, *values))
    files = ["default.yaml", "other.yaml", *ROOT.glob("deploy/kubernetes/*.yaml")]
    validate = packages.python("kubernetes") / "kubernetes-validate"
    run(validate, "--strict", "--kubernetes-version", version, *files)


def render(replicas):
    command = ["helm", "template", "keepright", CHART, f"--set=replicas={replicas}"]
    resources = filter(None, yaml.safe_load_all(subprocess.check_output(command)))
    return {(it["kind"], it["metadata"]["name"]): it for it in resources}


def command_of(resource, id=None):
    """Returns the command line of a pod, with local directories in place of its volumes."""
    (container,) = resource["spec"]["template"]["spec"]["containers"]
    arguments = shlex.join(container["args"]).replace("$(SERVER)", str(id))
    return f"keepright {localize(arguments)}"


def localize(text):
    for volume in ["/conf/", "/secret/"]:
        text = text.replace(volume, f"{os.getcwd()}{volume}")
    return text.replace("=/data", "=data")


def start_pod(resources, id):
    command = command_of(resources["StatefulSet", "keepright"], id)
    command = f"cd pod{id} && exec nsenter --net=/run/netns/pod{id} {command} 2>> ../pod{id}.log"
    pods[id] = subprocess.Popen(["sh", "-c", command])


def stop_pod(id):
    pods[id].terminate()
    assert pods.pop(id).wait() == 0


def wait_until_ready(id):
    for _ in range(300):
        try:
            return HTTP.open(f"http://10.1.0.{id}:8080/ready", timeout=5)
        except OSError:
            time.sleep(0.2)
    raise AssertionError(f"pod {id} is not ready:\n{Path(f'pod{id}.log').read_text()}")


def apply(resources):
    """Updates the ConfigMap and the pods, and waits for them as `helm upgrade --wait` does."""
    config = Path("conf/zoo.cfg")
    config.write_text(localize(resources["ConfigMap", "keepright"]["data"]["zoo.cfg"]))
    config.chmod(0o444)
    wanted = set(range(1, resources["StatefulSet", "keepright"]["spec"]["replicas"] + 1))
    for id in pods.keys() - wanted:
        stop_pod(id)
    for id in wanted - pods.keys():
        start_pod(resources, id)
    for id in wanted:
        wait_until_ready(id)


def run_hooks(resources, hook):
    for resource in resources.values():
        if hook in resource["metadata"].get("annotations", {}).get("helm.sh/hook", "").split(","):
            sh(f"{command_of(resource)} > /dev/null")


def upgrade(client, installed, replicas):
    """Scales the ensemble while `client` writes. A failed write fails the test."""
    resources = render(replicas)
    template = lambda resources: resources["StatefulSet", "keepright"]["spec"]["template"]
    assert template(resources) == template(installed), "scaling would restart the servers"
    latencies, is_done = [], threading.Event()

    def write():
        while not is_done.wait(0.02):
            start = time.monotonic()
            client.set("/counter", b"")
            latencies.append(time.monotonic() - start)

    before = client.exists("/counter").version
    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    run_hooks(resources, "pre-upgrade")
    apply(resources)
    run_hooks(resources, "post-upgrade")
    assert writer.is_alive(), "a write failed"
    is_done.set()
    writer.join()
    client.sync("/")
    assert client.exists("/counter").version == before + len(latencies)
    assert client.get("/zookeeper/config")[0].count(b":participant") == replicas
    print(f"{replicas} servers: {len(latencies)} writes, the slowest took {max(latencies):.3f} s")


@pytest.mark.root
@pytest.mark.namespaces
def test_scaling(keepright, monkeypatch):
    monkeypatch.setenv("PATH", os.path.dirname(keepright), prepend=os.pathsep)
    domain = "keepright-servers.default.svc.cluster.local"
    Path("hosts").write_text("".join(f"10.1.0.{id} keepright-{id}.{domain}\n" for id in IDS))
    run("mount", "--bind", "hosts", "/etc/hosts")
    addresses = {f"pod{id}": f"10.1.0.{id}" for id in IDS}
    run("mkdir", "conf", "secret", *addresses)
    bridge(addresses)

    installed = render(3)
    for name, value in installed["Secret", "keepright"]["data"].items():
        Path("secret", name).write_bytes(base64.b64decode(value))
    apply(installed)
    client = KazooClient("10.1.0.1:2181")
    client.start()
    client.create("/counter")
    # The second growth uses the old volumes of the removed servers.
    for replicas in [5, 3, 5]:
        upgrade(client, installed, replicas)
    client.stop()
    # Only an ensemble of five voters survives the loss of two of the first three servers.
    stop_pod(1)
    stop_pod(2)
    wait_until_ready(5)
    sh("keepright shell 10.1.0.5 set /counter last")
