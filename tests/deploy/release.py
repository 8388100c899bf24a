"""Installs the artifacts in DIRECTORY/artifacts and runs them. release.sh starts this script."""

import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

COMPOSE_FILE = Path(__file__).resolve().parents[2] / "deploy/compose.yaml"
BUILDAH = "buildah --storage-driver vfs --root images --runroot run"


def sh(command):
    """Runs a command that must succeed, and returns its output."""
    return subprocess.check_output(["sh", "-ec", command], text=True).strip()


def wait_for(command):
    """Repeats a command until it succeeds."""
    for _ in range(100):
        result = subprocess.run(command, shell=True, capture_output=True, text=True)
        if result.returncode == 0:
            return
        time.sleep(0.3)
    sys.exit(f"FAILED: {command}\n{result.stdout}{result.stderr}{sh('tail -n 20 *.log')}")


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
    print(f"passed: {name}", flush=True)


def try_deb():
    sh("mkdir layers root && mount -t tmpfs tmpfs layers && mkdir layers/upper layers/work")
    sh("mount -t overlay overlay -o lowerdir=/,upperdir=layers/upper,workdir=layers/work root")
    sh("mount --rbind /dev root/dev && mount -t tmpfs tmpfs root/run")
    sh("cp artifacts/*.deb root/package.deb && chroot root dpkg --install /package.deb")
    # systemd would create the directory and select the user.
    sh("chroot root install -d -o keepright /var/lib/keepright")
    command = sh("sed -n 's/^ExecStart=//p' root/lib/systemd/system/keepright.service")
    user = sh("chroot root id -u keepright")
    try_program("deb", "chroot root /usr/bin/keepright", f"chroot --userspec {user} root {command}")
    sh("chroot root dpkg --purge keepright && test -d root/var/lib/keepright/version-2")


def try_image():
    image = sh(f"{BUILDAH} pull --quiet docker-archive:$(ls artifacts/*-image.tar)")
    config = json.loads(sh(f"{BUILDAH} inspect --type image {image}"))["Docker"]["config"]
    server = shlex.join(config["Entrypoint"] + config["Cmd"])
    health_check = shlex.join(config["Healthcheck"]["Test"][1:])

    def container(name, options=""):
        """Creates a container with a data volume, and returns the prefix of its commands."""
        sh(f"{BUILDAH} from --name {name} {image} && install -d -o 10001 {name}")
        # Otherwise buildah mounts an anonymous volume over this one.
        sh(f"{BUILDAH} config --volume /data- {name}")
        return f"{BUILDAH} run --isolation chroot --volume $PWD/{name}:/data {options} {name} --"

    sh("install -d -o 10001 datalog && ip address add 10.0.0.1/32 dev lo")
    for name, options in [("alone", ""), ("split", "--volume $PWD/datalog:/datalog")]:
        run = container(name, options)
        if options:
            sh("mount -t tmpfs -o uid=10001 tmpfs datalog")
        for command in ["create /kept text", "get /kept"]:
            process = start(f"{run} {server}")
            wait_for(f"{run} {health_check}")
            sh(f"{CLIENT} shell 10.0.0.1 {command}")
            stop(process)
        log_dir = Path("datalog" if options else name, "version-2")
        owners = {log.stat().st_uid for log in log_dir.glob("log.*")}
        assert owners == {10001}, sh(f"find {name} datalog; tail servers.log")
    print("passed: image", flush=True)

    compose = "docker-compose" if shutil.which("docker-compose") else "docker compose"
    services = json.loads(sh(f"{compose} -f {COMPOSE_FILE} config --format json"))["services"]
    addresses = {name: f"10.1.0.{n}" for n, name in enumerate(services, 2)}
    Path("hosts").write_text("".join(f"{at} {name}\n" for name, at in addresses.items()))
    sh("mount -t tmpfs tmpfs /run && ip link add hub up type bridge")
    sh("ip address add 10.1.0.1/24 dev hub")
    runs = []
    for name, service in services.items():
        sh(f"""ip netns add {name}
            ip link add {name} up master hub type veth peer name eth0 netns {name}
            ip -n {name} address add {addresses[name]}/24 dev eth0
            ip -n {name} link set eth0 up
            ip -n {name} link set lo up""")
        variables = [f"--env={key}={value}" for key, value in service["environment"].items()]
        run = container(name, f"--no-hosts --volume $PWD/hosts:/etc/hosts {shlex.join(variables)}")
        runs.append(f"nsenter --net=/run/netns/{name} {run}")
        start(f"{runs[-1]} {server}")
    for run in runs:
        wait_for(f"{run} {health_check}")
    sh(f"{CLIENT} shell {addresses['zoo1']} create /shared")
    wait_for(f"{CLIENT} shell {addresses['zoo3']} get /shared")
    print("passed: compose", flush=True)


os.chdir(sys.argv[1])
CLIENT = next(Path("artifacts").resolve().glob("keepright-*-linux-*"))
sh("ip link set lo up && cd artifacts && sha256sum --check SHA256SUMS")
try_program("binary", CLIENT)
sh("python3 -m venv venv && venv/bin/pip install --quiet --no-index artifacts/*.whl")
try_program("wheel", Path("venv/bin/keepright").resolve())
sh("npm install --global --offline --prefix npm ./artifacts/*.tgz")
try_program("npm", Path("npm/bin/keepright").absolute())
try_deb()
try_image()
print("PASSED")
