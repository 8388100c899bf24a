"""Operates the Helm chart on a real cluster. The recoveries run the book's commands unchanged."""

import base64
import shutil
from pathlib import Path

import pytest
from kube import Writer, children, follow, get, kubectl, namespace, needs_cluster, service, wait_for

from harness import ROOT
from harness.clients import connected
from harness.process import attempt

pytestmark = needs_cluster

RELEASE = "keepright deploy/helm/keepright"
# Several releases share one node. Without the drain time, only the servers pace a rollout.
VALUES = (
    "spread.nodes=ScheduleAnyway,resources.requests.cpu=50m,resources.requests.memory=64Mi,"
    "image.pullPolicy=Never,rollout.drainSeconds=0"
)
RESTART = "rollout restart statefulset keepright"


@pytest.fixture(autouse=True)
def release(working_directory):
    with namespace():
        install()
        yield


@pytest.fixture
def writer():
    with Writer(service("keepright")) as writer:
        yield writer


def helm(words, error=None):
    """Run Helm, which must succeed unless `error` names a part of its output."""
    ended = attempt("helm", *words.split(), "--timeout=8m")
    assert bool(ended.returncode) == bool(error) and (error or "") in ended.stdout, ended.stdout


def install():
    helm(f"install {RELEASE} --wait --set {VALUES}")


def upgrade(values, error=None):
    helm(f"upgrade {RELEASE} --reuse-values --set {values}", error)


def pods():
    """Return the unique id of each server pod, or None if it is terminating."""
    found = [it["metadata"] for it in get("pods -l app.kubernetes.io/component=server")["items"]]
    return {it["name"]: None if "deletionTimestamp" in it else it["uid"] for it in found}


def ready():
    return get("statefulset keepright")["status"].get("readyReplicas", 0)


def settle(count=3):
    """Wait until exactly `count` pods are current, ready and members. Return their names."""

    def is_settled():
        found = get("statefulset keepright")
        status = found["status"]
        counts = {status.get(key) for key in ("replicas", "readyReplicas", "updatedReplicas")}
        return counts == {count} and status["observedGeneration"] == found["metadata"]["generation"]

    wait_for(is_settled, f"{count} pods are current and ready")
    with connected(service("keepright")) as client:
        assert client.get("/zookeeper/config")[0].count(b":participant") == count
    return list(pods())


def break_pod(number):
    kubectl(f"set image pod/keepright-{number} keepright=keepright:missing")
    wait_for(lambda: ready() == 2, "the pod is down")


def wait_until_delayed(number):
    wait_for(lambda: "delaying shutdown" in kubectl(f"logs keepright-{number}"), "the server waits")


def test_scaling_and_the_restart_of_a_single_server(writer):
    first = pods()["keepright-1"]
    for count in (5, 1):
        upgrade(f"replicas={count}")
        writer.check(*settle(count))
    assert pods() == {"keepright-1": first}
    kubectl(RESTART)
    writer.check(*settle(1))
    helm("rollback keepright 1")
    writer.check(*settle())


def test_invalid_changes_reach_no_server(writer):
    before = pods()
    upgrade("config.maxClientCnxns=many", error="keepright-check")
    upgrade("config.maxClientCnxn=5", error="keepright-check")
    assert "did you mean" in kubectl("logs job/keepright-check")
    upgrade("image.tag=missing,checkTimeoutSeconds=10", error="keepright-check")
    upgrade("clusterDomain=wrong,reconfigTimeoutSeconds=1", error="keepright-remove-members")
    upgrade("replicas=1,storage.size=20Gi", error="cannot change")
    assert "helm upgrade" in attempt(*"kubectl scale sts keepright --replicas=1".split()).stdout
    settle()
    assert pods() == before


def test_helm_repairs_a_release_without_a_running_server():
    upgrade("replicas=1")
    kubectl("exec keepright-1 -- keepright shell localhost create /kept")
    upgrade("resources.requests.cpu=1000 --no-hooks")
    wait_for(lambda: "Pending" in kubectl("get pods") and not ready(), "no node has room")
    helm("rollback keepright")
    upgrade("maintenance=true --wait")
    wait_for(lambda: not pods(), "all pods are gone")
    helm("rollback keepright")
    settle(1)
    for count in (0, 1):
        kubectl(f"scale statefulset keepright --replicas={count}")

    helm("uninstall keepright")
    wait_for(lambda: not pods(), "all pods are gone")
    command = f"upgrade --install {RELEASE} --set {VALUES}"
    helm(f"{command},config.maxClientCnxns=many", error="keepright-check")
    helm(command)
    assert all("kept" in children(pod) for pod in settle())


def test_a_broken_rollout_is_undone(writer):
    def break_rollout():
        upgrade("config.maxClientCnxns=many --no-hooks --force-conflicts")
        wait_for(lambda: "many" in attempt("kubectl", "logs", "keepright-3").stdout, "pod 3 fails")

    break_rollout()
    kubectl("rollout undo statefulset keepright")
    writer.check(*settle())

    # A deleted pod would return with the same setting.
    break_rollout()
    kubectl("delete pod keepright-1 --wait=false")
    wait_until_delayed(1)
    writer.check("keepright-1", "keepright-2")
    kubectl("annotate statefulset keepright keepright/admission-policy-")
    helm("rollback keepright 1")
    writer.check(*settle())


def test_rollouts_while_a_pod_is_down(writer):
    break_pod(1)
    before = pods()
    assert "the quorum needs" in attempt("kubectl", *RESTART.split()).stdout
    upgrade("config.maxClientCnxns=100", error="the quorum needs")
    assert pods() == before

    upgrade("config.maxClientCnxns=100,rollout.admissionPolicy=false")
    wait_until_delayed(3)
    writer.check("keepright-2", "keepright-3", writes=40)
    assert pods() == before | {"keepright-3": None}
    kubectl("delete pod keepright-1")
    writer.check(*settle())


def test_a_pod_fails_during_a_rollout(writer):
    partition = "spec: {updateStrategy: {rollingUpdate: {partition: %d}}}"
    kubectl("patch statefulset keepright --patch", partition % 2)
    kubectl(RESTART)
    kubectl("rollout status statefulset keepright")
    break_pod(1)
    kubectl("patch statefulset keepright --patch", partition % 0)
    wait_until_delayed(2)
    assert "the quorum needs" in attempt("kubectl", *RESTART.split()).stdout
    writer.check("keepright-2", "keepright-3")
    kubectl("delete pod keepright-1")
    writer.check(*settle())


def test_two_deleted_pods_stop_one_after_the_other(writer):
    # If both stopped together, the ensemble would not recover by itself.
    kubectl("delete pvc data-keepright-2 data-keepright-3 --wait=false")
    kubectl("delete pod keepright-2 keepright-3")
    writer.check(*settle())
    # A full stop does not wait for a missing server.
    break_pod(1)
    writer.close()
    helm("uninstall keepright")
    wait_for(lambda: not pods(), "all pods are gone")


def test_an_installation_on_the_volumes_of_more_servers():
    upgrade("replicas=5")
    kubectl("exec keepright-1 -- keepright shell localhost create /kept")
    helm("uninstall keepright")
    wait_for(lambda: not pods(), "all pods are gone")
    helm(f"install {RELEASE} --wait --set {VALUES} --no-hooks")
    status = attempt(*"kubectl exec keepright-1 -- keepright status".split())
    assert status.returncode == 1 and "server 5: no answer" in status.stdout, status.stdout
    helm("uninstall keepright")
    wait_for(lambda: not pods(), "all pods are gone")
    install()
    assert all("kept" in children(pod) for pod in settle())


def test_tls_and_a_rollback_after_a_key_rotation(writer):
    follow("Rotating the key")
    for name in ("server", "ca", "client"):
        shutil.copy(ROOT / f"tests/tls/{name}.pem", ".")
    follow("TLS for clients")
    settle()
    tls = {"use_ssl": True, "ca": "ca.pem", "certfile": "client.pem", "keyfile": "client.pem"}
    with connected(f"{service('keepright')}:2281", **tls) as client:
        assert client.exists("/session")
    helm("rollback keepright")
    writer.check(*settle())
    key = base64.b64decode(get("secret keepright")["data"]["ensemble.key"])
    assert key == Path("ensemble.key").read_bytes()


def test_two_lost_volumes():
    kubectl("exec keepright-1 -- keepright shell localhost create /kept")
    kubectl("delete pvc data-keepright-2 data-keepright-3 --wait=false")
    before = set(pods().values()) | {None}
    kubectl("delete pod keepright-2 keepright-3 --now")
    wait_for(lambda: len(set(pods().values()) - before) == 2, "there are two new pods")
    kubectl("wait pod keepright-2 keepright-3 --for jsonpath={.status.phase}=Running --timeout 5m")
    wait_for(lambda: "not serving clients" in kubectl("logs keepright-2"), "the server waits")
    wait_for(lambda: ready() == 0, "no pod is ready")
    follow("Entering maintenance mode", "Continuing from one volume", "Leaving maintenance mode")
    assert all("kept" in children(pod) for pod in settle())
    before = pods()
    helm("rollback keepright", error="keepright-reject-rollback")
    assert pods() == before


def test_a_scheduled_backup_is_restored():
    kubectl("exec keepright-1 -- keepright shell localhost create /kept")
    follow("Scheduled backups")
    Path("often.yaml").write_text("backup: {schedule: '* * * * *'}")
    helm(f"upgrade {RELEASE} --reuse-values --values often.yaml")
    status = lambda: get("cronjob keepright-backup")["status"]
    wait_for(lambda: "lastSuccessfulTime" in status(), "a backup succeeds")
    upgrade("backup.schedule=@yearly")
    wait_for(lambda: "active" not in status(), "no backup runs")
    kubectl("exec -i keepright-1 -- keepright shell localhost", input="delete /kept\ncreate /new\n")
    follow("Entering maintenance mode", "Restoring a backup", "Leaving maintenance mode")
    assert [children(pod) for pod in settle()] == [{"kept", "zookeeper"}] * 3
