"""Replaces a StatefulSet of ZooKeeper servers with the book's commands, while a client writes."""

import os
import shutil
from pathlib import Path

from kube import Writer, follow, kubectl, namespace, needs_cluster, service

from harness.process import run, sh

pytestmark = needs_cluster

FUNCTIONS = "Defining the functions"
# The sections in the order in which they run, and the product on all servers after each.
PROCEDURE = [
    ("Replacing the servers", "keepright"),
    ("Returning to ZooKeeper", "ZooKeeper"),
    ("Replacing the servers", "keepright"),
    ("Protecting later rollouts", "keepright"),
]


def build_image(classpath):
    buildah = "buildah --storage-driver vfs --root $PWD/store --runroot $PWD/run"
    sh(f"""mkdir -p image/jars image/etc
        cp {classpath} image/jars
        cp -r /etc/java* image/etc
        for name in bin lib lib64; do ln -s usr/$name image/$name; done
        {buildah} from --name zookeeper scratch
        {buildah} copy zookeeper image /
        {buildah} config --env PATH=/usr/bin zookeeper
        {buildah} commit --quiet zookeeper docker-archive:image.tar:zookeeper:test
        ctr --namespace k8s.io images import image.tar""")


def test_replacement_rollback_and_second_attempt(keepright, classpath, cleanup):
    build_image(classpath)
    run("strip", "-o", "keepright", keepright)
    manifest = Path(__file__).with_name("zookeeper.yaml").read_text()
    manifest = manifest.replace("@NAMESPACE@", cleanup.enter_context(namespace()))
    manifest = manifest.replace("@JAVA@", os.path.realpath(shutil.which("java")))
    kubectl("create --filename -", input=manifest)
    kubectl("rollout status statefulset zk")
    writer = cleanup.enter_context(Writer(service("zk")))
    writer.check("zk-0", "zk-1", "zk-2")

    assert follow(FUNCTIONS, "Preparing the pods").count("Ready: ") == 3
    for title, product in PROCEDURE:
        follow(FUNCTIONS, title)
        writer.check("zk-0", "zk-1", "zk-2")
        assert kubectl("exec zk-0 -- /data/keepright status").count(f" {product} ") == 3
