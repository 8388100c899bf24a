"""Runs the last stage of deploy/Dockerfile without a container engine.

A container has the files and variables of the image, its own root directory, and an address. The
caller must be root in private namespaces.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

from harness import ROOT
from harness.network import bridge
from harness.process import attempt, eventually, run, sh

STAGE = (ROOT / "deploy/Dockerfile").read_text().rsplit("\nFROM ", 1)[1]


def instructions(name):
    """Return the arguments of each instruction with this name."""
    return re.findall(rf"^{name} (.*)", STAGE, re.M)


class Engine:
    """The image, and a network in which each of `hosts` has an address."""

    def __init__(self, program, hosts=("zookeeper",)):
        self.dir = Path(tempfile.mkdtemp(dir="."), "engine").resolve()
        sh(f"mkdir {self.dir} && mount -t tmpfs tmpfs {self.dir}")
        self.addresses = {name: f"10.1.0.{n}" for n, name in enumerate(hosts, 2)}
        bridge(self.addresses)
        self.image = self.dir / "image"
        self._build(program)
        lines = [f"{address} {name}\n" for name, address in self.addresses.items()]
        (self.image / "etc/hosts").write_text("".join(["127.0.0.1 localhost\n", *lines]))

    def _build(self, program):
        stages = self.dir / "stages"
        sh(f"mkdir -p {stages}/empty {stages}/out/doc {self.image}")
        run(ROOT / "deploy/image/tools.sh", stages / "tools")
        shutil.copy(program, stages / "out/keepright")
        for line in instructions("COPY"):
            source, target = line.split()[-2:]
            owner = [*re.findall(r"--chown=(\S+)", line), "0:0"][0]
            sh(f"cp -al {stages}{source} {self.image}{target}; chown {owner} {self.image}{target}")
        # Unlike a release, the program under test may need libraries.
        for library in re.findall(r"(/\S+) \(", attempt("ldd", program).stdout):
            run("cp", "-Ln", "--parents", library, self.image, check=False)

    def volume(self, owner=0, name=None):
        """Return an empty directory. Docker creates the missing source of a bind mount for root."""
        path = self.dir / (name or os.urandom(4).hex())
        path.mkdir()
        os.chown(path, owner, owner)
        return path


class Container:
    """A service of a Compose file. Each start creates it anew, so it keeps only `volumes`."""

    def __init__(self, engine, variables=None, volumes=None, name="zookeeper", user="0:0"):
        self.engine, self.name, self.user = engine, name, user
        self.volumes = volumes or {}
        own = [word.split("=", 1) for line in instructions("ENV") for word in shlex.split(line)]
        self.variables = dict(own) | (variables or {})
        self.host = engine.addresses[name]
        self.log = engine.dir / f"{name}.log"

    def start(self, command=None):
        self.root = self.engine.volume()
        sh(f"cp -al {self.engine.image}/. {self.root}")
        anonymous = {
            path: self.engine.volume((self.root / path[1:]).stat().st_uid, os.urandom(32).hex())
            for path in instructions("VOLUME")[0].split()
        }
        mounts = {"/proc": "/proc", "/dev": "/dev"} | anonymous | self.volumes
        for target, source in sorted(mounts.items()):
            inside = self.root / target[1:]
            inside.parent.mkdir(parents=True, exist_ok=True)
            inside.mkdir(exist_ok=True) if Path(source).is_dir() else inside.touch()
            run("mount", "--rbind", source, inside)
        entry_point, default = (json.loads(instructions(it)[0]) for it in ("ENTRYPOINT", "CMD"))
        with self.log.open("w") as log:
            self.process = self._spawn(entry_point + (command or default), stdout=log, stderr=log)
        return self

    def execute(self, *command):
        """Run a command in the container, and return its output, or None if it fails."""
        process = self._spawn(command, stdout=subprocess.PIPE, text=True)
        text = process.communicate(timeout=30)[0]
        return None if process.returncode else text

    def _spawn(self, command, **options):
        enter = [shutil.which("nsenter"), f"--net=/run/netns/{self.name}", shutil.which("chroot")]
        command = [*enter, f"--userspec={self.user}", self.root, *command]
        return subprocess.Popen(command, env=self.variables, stdin=subprocess.DEVNULL, **options)

    def wait(self):
        """Wait until the server is healthy or exits. Return its log if it has exited."""
        check = json.loads(instructions("HEALTHCHECK")[0].split(" CMD ")[1])
        eventually(lambda: self.process.poll() is not None or self.execute(*check), "the start")
        return None if self.process.poll() is None else self.log.read_text()

    def serve(self, command=None):
        """Start the server, which must become healthy."""
        error = self.start(command).wait()
        assert error is None, error
        return self

    def error(self):
        """Start the server, which must fail, and return its log."""
        error = self.start().wait()
        assert error and self.process.returncode == 1, self.log.read_text()
        return error

    def stop(self):
        self.process.terminate()
        self.process.wait(30)
