"""Builds the release packages, installs each one, and starts a server from it.

The image runs with buildah, both alone and as the three servers of deploy/compose.yaml. The
packages are installed in private namespaces, so nothing remains on this machine.
"""

import contextlib
import json
import os
import platform
import shlex
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from harness import ROOT, namespaces, packages
from harness.network import bridge
from harness.process import attempt, run, sh

pytestmark = [pytest.mark.root, pytest.mark.namespaces]

COMPOSE_FILE = ROOT / "deploy/compose.yaml"
CLIENT = f"artifacts/keepright-*-linux-{platform.machine()}"
BUILDAH = "buildah --storage-driver vfs --root images --runroot run"


@pytest.fixture(scope="module")
def artifacts(static_keepright, tmp_path_factory):
    packages.debian("buildah")
    packages.debian("image")
    directory = tmp_path_factory.mktemp("artifacts")
    run("cargo", "xtask", "release", directory, "--binary", static_keepright, cwd=ROOT)
    return directory


@pytest.fixture(autouse=True)
def working_directory(artifacts):
    """Unlike pytest's directories, this one is accessible to the user in the containers."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory, contextlib.chdir(directory):
        os.chmod(directory, 0o755)
        os.symlink(artifacts, "artifacts")
        yield


@pytest.fixture
def compose():
    """The command of Docker Compose, which needs no engine here."""
    if shutil.which("docker") and attempt("docker", "compose", "version").returncode == 0:
        return "docker compose"
    return shutil.which("docker-compose") or packages.conda("compose") / "docker-compose"


def wait_for(command):
    """Repeats a command until it succeeds."""
    for _ in range(100):
        result = subprocess.run(command, shell=True, capture_output=True, text=True)
        if result.returncode == 0:
            return
        time.sleep(0.3)
    raise AssertionError(f"{command}\n{result.stdout}{result.stderr}{sh('tail -n 20 *.log')}")


def start(command):
    """Starts a command in its own PID namespace, so that killing it ends all its processes."""
    with open("servers.log", "a") as log:
        unshare = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
        return subprocess.Popen([*unshare, "sh", "-c", command], stdout=log, stderr=log)


def stop(server):
    server.kill()
    server.wait()
    wait_for(f"! {CLIENT} ready 127.0.0.1")


def try_program(name, program, server_command=None):
    server = start(server_command or f"mkdir {name}-data && cd {name}-data && {program} server")
    wait_for(f"{program} ready")
    sh(f"{program} shell 127.0.0.1 create /{name} text")
    assert sh(f"{program} shell 127.0.0.1 ls /").count(",") == 1, "the data directory is not new"
    stop(server)


def test_debian_package():
    namespaces.mount_overlay()
    sh("cp artifacts/*.deb root/package.deb && chroot root dpkg --install /package.deb")
    # systemd would create the directory and select the user.
    sh("chroot root install -d -o keepright /var/lib/keepright")
    command = sh("sed -n 's/^ExecStart=//p' root/lib/systemd/system/keepright.service")
    user = sh("chroot root id -u keepright")
    try_program("deb", "chroot root /usr/bin/keepright", f"chroot --userspec {user} root {command}")
    sh("chroot root dpkg --purge keepright && test -d root/var/lib/keepright/version-2")


def test_image_and_compose(compose):
    image = sh(f"{BUILDAH} pull --quiet docker-archive:$(ls artifacts/*-image.tar)")
    config = json.loads(sh(f"{BUILDAH} inspect --type image {image}"))["Docker"]["config"]
    server = shlex.join(config["Entrypoint"] + config["Cmd"])
    health_check = shlex.join(config["Healthcheck"]["Test"][1:])

    def container(name, options=""):
        """Creates a container with a data volume, and returns the prefix of its commands."""
        sh(f"{BUILDAH} from --name {name} {image} && install -d {name}")
        # Otherwise buildah mounts an anonymous volume over those of the test.
        sh(f"{BUILDAH} config --volume /data- --volume /datalog- {name}")
        return f"{BUILDAH} run --isolation chroot --volume $PWD/{name}:/data {options} {name} --"

    sh("install -d datalog && ip address add 10.0.0.1/32 dev lo")
    for name, options in [("alone", ""), ("split", "--volume $PWD/datalog:/datalog")]:
        run = container(name, options)
        if options:
            sh("mount -t tmpfs tmpfs datalog")
        for command in ["create /kept text", "get /kept"]:
            process = start(f"{run} {server}")
            wait_for(f"{run} {health_check}")
            sh(f"{CLIENT} shell 10.0.0.1 {command}")
            stop(process)
        log_dir = Path("datalog" if options else name, "version-2")
        owners = {log.stat().st_uid for log in log_dir.glob("log.*")}
        assert owners == {1000}, sh(f"find {name} datalog; tail servers.log")

    services = json.loads(sh(f"{compose} -f {COMPOSE_FILE} config --format json"))["services"]
    addresses = {name: f"10.1.0.{n}" for n, name in enumerate(services, 2)}
    Path("hosts").write_text("".join(f"{at} {name}\n" for name, at in addresses.items()))
    bridge(addresses)
    runs = []
    for name, service in services.items():
        variables = [f"--env={key}={value}" for key, value in service["environment"].items()]
        run = container(name, f"--no-hosts --volume $PWD/hosts:/etc/hosts {shlex.join(variables)}")
        runs.append(f"nsenter --net=/run/netns/{name} {run}")
        start(f"{runs[-1]} {server}")
    for run in runs:
        wait_for(f"{run} {health_check}")
    sh(f"{CLIENT} shell {addresses['zoo1']} create /shared")
    wait_for(f"{CLIENT} shell {addresses['zoo3']} get /shared")


def test_checksums():
    run("sha256sum", "--check", "SHA256SUMS", cwd="artifacts")


def test_every_package_has_the_notices():
    listings = {
        "*.deb": "dpkg-deb --fsys-tarfile {} | tar -xO ./usr/share/doc/keepright/copyright",
        "*.whl": "python3 -m zipfile -e {} wheel && find wheel -name 'THIRD*' | xargs cat",
        "*.jar": "python3 -m zipfile -e {} jar && cat jar/META-INF/THIRD-PARTY-NOTICES",
        "*.tgz": "tar -xzOf {} package/THIRD-PARTY-NOTICES",
        "*-image.tar": "tar -xOf {}",
        "THIRD-PARTY-NOTICES": "cat {}",
    }
    for name, command in listings.items():
        sh(f"({command.format('artifacts/' + name)}) | grep -a '^. imbl [0-9]' > /dev/null")


def test_binary():
    try_program("binary", Path(CLIENT).absolute())


def test_wheel():
    sh("python3 -m venv venv && venv/bin/pip install --quiet --no-index artifacts/*.whl")
    try_program("wheel", Path("venv/bin/keepright").resolve())


def test_jar():
    sh("jar xf artifacts/*.jar && install keepright/Linux-*/keepright extracted")
    try_program("jar", Path("extracted").absolute())


def test_npm():
    sh("npm install --global --offline --prefix npm ./artifacts/*.tgz")
    try_program("npm", Path("npm/bin/keepright").absolute())
