"""A mixed ensemble with one network namespace for each server, and cheap Java processes."""

import os
import subprocess
from pathlib import Path

from mixed import ZOOKEEPER, Mixed

from harness import packages
from harness.clients import connected
from harness.ensemble import ZooKeeper, zookeeper_command
from harness.network import PORT, Network
from harness.process import attempt, eventually

SETTINGS = [
    "tickTime=1000",
    "initLimit=10",
    "syncLimit=4",
    "maxSessionTimeout=60000",
    "maxClientCnxns=0",
    "preAllocSize=256",
    "admin.enableServer=false",
]
JAVA_OPTIONS = [
    "-Xmx128m",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
    "-Dzookeeper.jmx.log4j.disable=true",
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
    "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
]
# This logger starts much faster than Log4j.
LOGGER = "/usr/share/java/slf4j-api.jar:/usr/share/java/slf4j-simple.jar"


def cheap_zookeeper(version):
    """Return a command that starts ZooKeeper from an archive of loaded classes.

    Call this in a fixture, because it may download packages.
    """
    packages.debian("network")
    packages.debian("zookeeper")
    java, *options, classpath, main = zookeeper_command(version, *JAVA_OPTIONS)
    rest = [*options, f"{LOGGER}:{classpath}", main]

    def record(directory):
        class Recorded(ZooKeeper):
            def command(self, config):
                return [java, f"-XX:DumpLoadedClassList={config}.classes", *rest, config]

        with Recorded(java, 2).running() as servers, connected(servers.hosts) as session:
            session.create("/a")
            classes = f"-XX:SharedClassListFile={servers.home(servers.leader())}/zoo.cfg.classes"
        archive = f"-XX:SharedArchiveFile={directory}/classes.jsa"
        dump = attempt(java, "-Xshare:dump", classes, archive, *rest[:-1])
        assert dump.returncode == 0, dump.stdout

    directory = packages.cached("classes", attempt(java, "-version").stdout + str(rest), record)
    return [java, f"-XX:SharedArchiveFile={directory}/classes.jsa", *rest]


class Hosts(Mixed):
    """Needs the marker `namespaces`. Each zoo.cfg is written only once, as on a real host."""

    def __init__(self, binary, zookeeper, kinds, lines=(), observers=(), java=()):
        """`zookeeper` is a result of `cheap_zookeeper`, and `kinds` is a text such as "KKZ"."""
        super().__init__(binary, None, len(kinds))
        self.zookeeper = [zookeeper[0], *java, *zookeeper[1:]]
        self.kinds = dict(zip(self.ids, kinds))
        self.network = Network(self.ids)
        members = [self.member(sid, sid not in observers) for sid in self.ids]
        for sid in self.ids:
            os.makedirs(self.home(sid))
            Path(self.home(sid), "myid").write_text(f"{sid}\n")
            self.configure(sid, *SETTINGS, f"dataDir={self.home(sid)}", *members, *lines)

    def member(self, sid, votes=True):
        role = "participant" if votes else "observer"
        return f"server.{sid}={self.network.address(sid)}:2888:3888:{role};{PORT}"

    def host(self, sid):
        return f"{self.network.address(sid)}:{PORT}"

    def config(self, sid):
        return Path(self.home(sid), "zoo.cfg")

    def configure(self, sid, *lines):
        with self.config(sid).open("a") as file:
            print(*lines, sep="\n", file=file)

    def command_of(self, sid, kind):
        program = self.zookeeper if kind == ZOOKEEPER else [self.binary, "server", "--config"]
        return [*self.network.inside(sid), *program, self.config(sid)]

    def start(self, sid):
        with Path(self.home(sid), "log").open("ab") as log:
            self.processes[sid] = subprocess.Popen(
                self.command_of(sid, self.kinds[sid]),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def wait_serving(self, limit=120):
        """Poll rarely, because each four-letter command starts a thread in ZooKeeper."""

        def leader():
            self.check_alive()
            return all(map(self.mode, self.processes)) and self.leader()

        return eventually(leader, f"all of {self} serve; logs are in {self.dir}", limit, 0.7)

    def started(self):
        self.start_all()
        self.wait_serving()
        return self
