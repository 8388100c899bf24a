"""An ensemble with one network namespace for each server, which runs ZooKeeper or keepright."""

import os
import subprocess
from pathlib import Path

from harness import packages
from harness.clients import connected
from harness.ensemble import CLIENT_THREADS, Ensemble, ZooKeeper, zookeeper_command
from harness.network import PORT, Network
from harness.process import attempt, eventually

# The kinds of server.
ZOOKEEPER, KEEPRIGHT = "Z", "K"
RELEASES = ["3.4", "3.5", "3.6", "3.7", "3.8", "3.9"]
LIMIT_S = 120
SETTINGS = [
    "tickTime=1000",
    "initLimit=20",
    "syncLimit=10",
    "maxSessionTimeout=120000",
    "maxClientCnxns=0",
    CLIENT_THREADS,
    "preAllocSize=256",
    "admin.enableServer=false",
    "4lw.commands.whitelist=*",
    f"clientPort={PORT}",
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


def tls_settings(own, trusted):
    return [
        "sslQuorum=true",
        "ssl.quorum.hostnameVerification=false",
        f"ssl.quorum.keyStore.location={own}",
        f"ssl.quorum.trustStore.location={trusted}",
    ]


def read_tree(host, root):
    """Return the data, the stat and the ACL of each znode of a subtree on one server."""
    tree = {}
    with connected(host) as session:
        session.sync("/")
        reads = [session.get_async, session.get_acls_async, session.get_children_async]
        level = [root]
        while level:
            pending = {path: [read(path) for read in reads] for path in level}
            level = []
            for path, results in pending.items():
                (data, stat), (acl, _), children = (it.get(timeout=LIMIT_S) for it in results)
                tree[path] = (data, stat, acl)
                level += [f"{path}/{child}" for child in children]
    return tree


class Hosts(Ensemble):
    """Needs the marker `namespaces`. Each zoo.cfg is written only once, as on a real host."""

    CLEAN_EXITS = ZooKeeper.CLEAN_EXITS

    def __init__(self, binary, zookeeper, kinds="ZZZ", lines=(), observers=(), java=()):
        """`zookeeper` is a result of `cheap_zookeeper`, and `kinds` has a letter per server."""
        super().__init__(binary, len(kinds))
        self.zookeeper = [*zookeeper[:-1], *java, zookeeper[-1]]
        self.kinds = dict(zip(self.ids, kinds))
        self.voters = [sid for sid in self.ids if sid not in observers]
        self.network = Network(self.ids)
        members = [self.member(sid) for sid in self.ids]
        for sid in self.ids:
            os.makedirs(self.home(sid))
            Path(self.home(sid), "myid").write_text(f"{sid}\n")
            self.configure(sid, *SETTINGS, f"dataDir={self.home(sid)}", *members, *lines)

    def __str__(self):
        return "".join(self.kinds.values())

    def member(self, sid):
        role = "participant" if sid in self.voters else "observer"
        return f"server.{sid}={self.network.address(sid)}:2888:3888:{role}"

    def files(self, sid):
        return Path(self.home(sid), "version-2")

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

    def start(self, sid, kind=None):
        self.kinds[sid] = kind or self.kinds[sid]
        print(f"{self}: server {sid} starts")
        with Path(self.home(sid), "log").open("ab") as log:
            self.processes[sid] = subprocess.Popen(
                self.command_of(sid, self.kinds[sid]),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def replace(self, sid, kind):
        """Start another program on a server's directory, and wait for the result."""
        self.stop(sid)
        self.start(sid, kind)
        self.wait_serving()

    def replace_all(self, kind):
        for sid in self.leader_last():
            if self.kinds[sid] != kind:
                self.replace(sid, kind)

    def leader_last(self):
        return sorted(self.processes, key=lambda sid: (self.mode(sid) == "leader", sid))

    def serving_kind(self):
        """Return the kind that runs on a majority of the voters, or None."""
        kinds = [self.kinds[sid] for sid in self.voters if sid in self.processes]
        return next((it for it in kinds if 2 * kinds.count(it) > len(self.voters)), None)

    def wait_serving(self, limit=LIMIT_S):
        """Wait until all servers respond, and only the majority serves. Return the leader."""

        def is_settled(sid):
            try:
                response = self.word(sid, "srvr")
            except OSError:
                return False
            serves = self.kinds[sid] == self.serving_kind()
            return ("Mode: " if serves else "not currently serving") in response

        def are_settled():
            self.check_alive()
            return all(map(is_settled, self.processes)) and (
                self.leader() or not self.serving_kind()
            )

        # Each four-letter command starts a thread in ZooKeeper, so the interval is long.
        eventually(are_settled, f"the majority of {self} serves in {self.dir}", limit, 0.4)
        return self.leader()

    def preflight(self, sid, *options, wait=30):
        command = [self.binary, "config", "check", self.config(sid), "--preflight"]
        return attempt(*self.network.inside(sid), *command, f"--wait={wait}", *options)

    def status(self):
        return attempt(self.binary, "status", ",".join(map(self.host, self.processes)))

    def wait_healthy(self):
        """Wait until all servers serve without an alarm, such as that for a different digest."""
        try:
            eventually(lambda: self.status().returncode == 0, f"{self} is healthy", LIMIT_S, 0.4)
        finally:
            print(self.status().stdout)

    def write(self, path):
        with connected(self.host(self.wait_serving())) as session:
            session.create(f"/written/{path}", makepath=True)

    def check_written(self, *paths):
        """Check that all running servers are healthy, and have exactly these results of `write`."""
        self.wait_healthy()
        for sid in self.processes:
            with connected(self.host(sid)) as session:
                session.sync("/")
                found = session.get_children("/written")
                assert set(found) == set(paths), f"server {sid} has {found}"

    def started(self):
        self.start_all()
        self.wait_serving()
        return self
