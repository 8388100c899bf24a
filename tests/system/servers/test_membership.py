"""Tests changes of the membership by edited files and by reconfig, and mistakes in the files.

The data decides who votes, and a file only requests a change
(spec/extensions/configuration-files.md).
"""

import contextlib
import itertools
import re
import shutil
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

import pytest
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from harness.clients import connected
from harness.ensemble import Ensemble
from harness.process import attempt, eventually, run

pytestmark = pytest.mark.quick

RECONFIG = ["reconfigEnabled=true", "standaloneEnabled=false", "skipACL=yes"]
# An address that no machine has (RFC 5737).
FOREIGN_HOST = "192.0.2.1"


class Files(Ensemble):
    """Five possible servers, each with its own member list."""

    def __init__(self, binary, settings):
        super().__init__(binary, 5, lambda sid: [*settings, *self.files[sid]])
        self.ids = []
        self.files = {}

    def listing(self, voters, observers=()):
        roles = [(sid, "participant") for sid in voters] + [(sid, "observer") for sid in observers]
        return [f"server.{sid}={self.location(sid)}:{role};{self.host(sid)}" for sid, role in roles]

    def restart(self, sid, voters, observers=()):
        """Start or restart a server with a file that lists these members."""
        if sid in self.processes:
            self.stop(sid)
        self.files[sid] = self.listing(voters, observers)
        self.start(sid)

    def begin(self, voters):
        for sid in voters:
            self.restart(sid, voters)
        self.wait_serving()

    def quor(self, sid):
        with contextlib.suppress(OSError):
            return self.word(sid, "quor")
        return ""

    def wait_members(self, voters, observers=()):
        """Wait until each of these servers serves, and has exactly these members."""
        ids = lambda servers: " ".join(map(str, servers)) or "-"
        expected = f"\nVoters: {ids(voters)}\nObservers: {ids(observers)}\n"

        def has_members(sid):
            text = self.quor(sid)
            return expected in text and "Next voters" not in text and self.mode(sid)

        eventually(lambda: all(map(has_members, [*voters, *observers])), expected, 60)

    def write(self, sid, path):
        with connected(self.host(sid)) as client:
            client.create(path)

    def children(self, sid, path="/"):
        with connected(self.host(sid)) as client:
            client.sync(path)
            return set(client.get_children(path)) - {"zookeeper"}

    def refuses_to_start_alone(self, sid):
        self.restart(sid, [])
        assert self.processes.pop(sid).wait(30) == 1
        assert "belongs to a member of an ensemble" in self.log(sid)


@pytest.fixture
def files(keepright, cleanup):
    """A function that creates an ensemble with these settings, without starting it."""

    def create(settings=()):
        servers = Files(keepright, settings)
        cleanup.callback(servers.stop_all)
        return servers

    return create


@contextlib.contextmanager
def load(servers):
    """Create znodes through the first three servers, and yield the acknowledged names."""
    acknowledged, done = set(), threading.Event()

    def write(client):
        for name in map(str, itertools.count()):
            if done.wait(0.01):
                return
            with contextlib.suppress(KazooException, KazooTimeoutError):
                client.create_async(f"/{name}").get(timeout=2)
                acknowledged.add(name)

    with connected(",".join(map(servers.host, (1, 2, 3)))) as client:
        writer = threading.Thread(target=write, args=[client])
        writer.start()
        try:
            yield acknowledged
        finally:
            done.set()
            writer.join()


@pytest.mark.parametrize("method", ["files", "reconfig"])
def test_an_ensemble_under_load_grows_and_shrinks_despite_kills(files, rng, method):
    servers = files(RECONFIG if method == "reconfig" else [])
    servers.begin([1])

    def kill_one():
        time.sleep(rng.random() * 0.5)
        victim = rng.choice(sorted(servers.processes))
        print(f"server {victim} is killed")
        servers.kill(victim)
        time.sleep(rng.random())
        servers.start(victim)

    def reconfigure(voters):
        hosts = ",".join(map(servers.host, voters))
        members = ",".join(servers.listing(voters))

        def succeeds():
            with contextlib.suppress(KazooException), connected(hosts) as client:
                return client.reconfig(None, None, members)

        eventually(succeeds, "the reconfig succeeds", 60)

    with load(servers) as acknowledged:
        for voters in ([1, 2, 3], [1, 2, 3, 4, 5], sorted(rng.sample(range(1, 6), 3))):
            edited = [it for it in voters if method == "files" or it not in servers.processes]
            steps = [lambda sid=sid, voters=voters: servers.restart(sid, voters) for sid in edited]
            if method == "reconfig":
                steps.append(lambda voters=voters: reconfigure(voters))
            steps.insert(rng.randrange(len(steps) + 1), kill_one)
            for step in steps:
                step()
                time.sleep(0.5)
            servers.wait_members(voters)
            servers.stop(*set(servers.processes) - set(voters))
            before = len(acknowledged)
            eventually(lambda before=before: len(acknowledged) > before, "writes continue", 60)
    # Two of the last three voters are a quorum, even with the outdated files of a reconfig.
    servers.kill(*voters)
    for sid in voters[1:]:
        servers.start(sid)
    for sid in voters[1:]:
        assert acknowledged <= servers.children(sid)


def test_edited_files_replace_a_member_and_change_roles(files):
    servers = files()
    servers.begin([1, 2, 3])
    servers.write(1, "/a")
    servers.kill(3)
    for sid in (4, 1, 2):
        servers.restart(sid, [1, 2, 4])
    servers.wait_members([1, 2, 4])
    for sid in (4, 2, 1):
        servers.restart(sid, [4], observers=[1, 2])
    servers.wait_members([4], observers=[1, 2])
    assert [servers.mode(sid) for sid in (1, 2, 4)] == ["observer", "observer", "leader"]
    assert "Alarm members" not in "".join(map(servers.quor, (1, 2, 4)))
    servers.stop(1, 2)
    servers.restart(4, [])
    assert servers.children(4) == {"a"}


def test_a_leader_with_the_old_file_hands_over(files):
    servers = files()
    servers.begin([1, 2, 3])
    leader = servers.leader()
    for sid in {1, 2, 3, 4, 5} - {leader}:
        servers.restart(sid, [1, 2, 3, 4, 5])
        time.sleep(1)
    servers.wait_members([1, 2, 3, 4, 5])
    assert "the configuration lists voters 1,2,3, but the data" in servers.quor(leader)


@pytest.mark.parametrize("wrong", [[1], [1, 2], [1, 4, 5], [1, 2, 3, 4, 5]])
def test_one_wrong_file_changes_nothing(files, wrong):
    servers = files(["standaloneEnabled=false"])
    servers.begin([1, 2, 3])
    servers.write(1, "/before")
    servers.restart(1, wrong)
    servers.wait_members([1, 2, 3])
    assert "Alarm members" in servers.quor(1)
    eventually(lambda: "kind=members" in servers.log(1), "the log shows the difference")
    servers.kill(2)
    servers.write(1, "/after")
    assert servers.children(3) == {"before", "after"}
    with connected(servers.host(1)) as client:
        shown = client.get("/zookeeper/config")[0].decode()
    assert re.findall(r"server\.(\d)", shown) == ["1", "2", "3"]
    servers.restart(1, [1, 2, 3])
    servers.wait_serving()
    assert "Alarm members" not in servers.quor(1)


def test_a_start_without_server_lines_loses_no_write_and_no_session(files):
    servers = files()
    servers.begin([1, 2, 3])
    with connected(servers.host(2)) as holder:
        holder.create("/lock", ephemeral=True)
        servers.refuses_to_start_alone(1)
        holder.retry(holder.create, "/a")
        servers.stop(2, 3)
        servers.begin([1, 2, 3])
        assert holder.retry(holder.exists, "/lock")
    assert servers.children(1) == {"a"}


def test_joiners_elect_no_leader_while_the_only_voter_pauses(files):
    servers = files(RECONFIG)
    servers.begin([1])
    for sid in (2, 3):
        servers.restart(sid, [1, 2, 3])
        servers.wait_serving()
    servers.processes[1].send_signal(signal.SIGSTOP)
    time.sleep(4)
    modes = [servers.mode(2), servers.mode(3)]
    servers.processes[1].send_signal(signal.SIGCONT)
    assert "leader" not in modes
    assert servers.wait_serving() == 1


def test_a_stopped_non_member_blocks_no_election(files):
    servers = files(["reconfigEnabled=true"])
    servers.begin([1, 2, 3])
    servers.write(1, "/a")
    servers.stop(1)
    shutil.copytree(f"{servers.home(1)}/version-2", f"{servers.home(4)}/version-2")
    servers.start(1)
    servers.refuses_to_start_alone(4)
    run(servers.binary, "restore", "--config", f"{servers.home(4)}/zoo.cfg", "--yes")
    servers.start(4)
    servers.write(4, "/b")
    servers.restart(4, [1, 2, 3, 4])
    time.sleep(3)
    assert servers.mode(4) is None
    servers.stop(4)
    servers.kill(servers.wait_serving())
    assert servers.children(servers.wait_serving()) == {"a"}


def test_copies_of_a_single_server_wait_for_it(files):
    servers = files()
    servers.restart(1, [])
    servers.write(1, "/a")
    servers.stop(1)
    for sid in (2, 3):
        shutil.copytree(f"{servers.home(1)}/version-2", f"{servers.home(sid)}/version-2")
        servers.restart(sid, [1, 2, 3])
    eventually(lambda: "restore --config" in servers.quor(2), "server 2 names the remedy")
    servers.start(1)
    servers.write(1, "/b")
    assert [servers.mode(2), servers.mode(3)] == [None, None]
    servers.restart(1, [1, 2, 3])
    servers.wait_members([1, 2, 3])
    assert servers.children(3) == {"a", "b"}


def test_a_sole_voter_does_not_serve_the_directory_of_its_observer(files):
    servers = files(["standaloneEnabled=false"])
    for sid in (1, 2):
        servers.restart(sid, [1], observers=[2])
    servers.write(2, "/a")
    servers.stop(2)
    servers.write(1, "/b")

    def swap():
        servers.stop(*servers.processes)
        one, two = (f"{servers.home(sid)}/version-2" for sid in (1, 2))
        for source, target in [(one, "swapped"), (two, one), ("swapped", two)]:
            shutil.move(source, target)
        servers.start(1)
        servers.start(2)

    swap()
    eventually(lambda: "its own directory" in servers.log(1), "server 1 names the remedy")
    assert [servers.mode(1), servers.mode(2)] == [None, None]
    swap()
    assert servers.children(2) == {"a", "b"}


def test_a_removed_server_that_runs_does_not_block_the_next_change(files):
    servers = files()
    servers.begin([1, 2, 3, 4, 5])
    voters = [1, 2, 3, 4, 5]
    for _ in range(2):
        voters.remove(servers.leader())
        for sid in voters:
            servers.restart(sid, voters)
            eventually(lambda sid=sid: servers.mode(sid), "it serves again")
        servers.wait_members(voters)


def test_with_reconfig_an_outdated_file_is_reported_and_has_no_effect(files):
    servers = files(RECONFIG)
    servers.begin([1, 2, 3])
    with connected(servers.host(1)) as client:
        client.reconfig(None, "3", None)
    servers.stop(3)
    for sid in (1, 2):
        servers.restart(sid, [1, 2, 3])
    eventually(lambda: "ignoring the members" in servers.log(2), "the log shows the difference")
    servers.wait_members([1, 2])
    status = attempt(servers.binary, "status", f"{servers.host(1)},{servers.host(2)}")
    assert status.returncode == 0 and "but the data has voters 1,2" in status.stdout


def test_with_reconfig_a_mistyped_address_in_one_file_is_reported_and_is_not_stored(files):
    servers = files(RECONFIG)
    servers.begin([1, 2, 3])
    with connected(servers.host(1)) as client:
        client.reconfig(servers.listing([3])[0], None, None)
    typo = servers.location(3).replace("127.0.0.1", "127.0.0.99")
    right = servers.listing([1, 2, 3])
    hosts = ",".join(map(servers.host, (1, 2, 3)))
    status = lambda: attempt(servers.binary, "status", hosts)
    for lines, code in [([it.replace(servers.location(3), typo) for it in right], 1), (right, 0)]:
        servers.stop(1)
        servers.files[1] = lines
        servers.start(1)
        servers.wait_serving()
        run(servers.binary, "move-leader", hosts, "1")
        eventually(lambda code=code: status().returncode == code, "the status shows the file")
        assert ("other addresses than the data for servers 3" in status().stdout) == bool(code)
        with connected(servers.host(1)) as client:
            client.create("/", sequence=True)
            assert typo.encode() not in client.get("/zookeeper/config")[0]
        servers.stop(3)
        servers.start(3)
        servers.wait_serving()


@pytest.mark.parametrize("method", ["files", "reconfig"])
@pytest.mark.parametrize(
    ("part", "host"), [("peer", FOREIGN_HOST), ("client", FOREIGN_HOST), ("client", "127.0.0.99")]
)
def test_an_address_that_the_first_change_has_stored_can_be_corrected(files, part, host, method):
    servers = files(RECONFIG)
    servers.begin([1])
    right = servers.listing([1, 2])
    old = servers.location(2) if part == "peer" else servers.host(2)
    typo = old.replace("127.0.0.1", host)
    servers.stop(1)
    servers.files[1] = [it.replace(old, typo) for it in right]
    servers.start(1)
    servers.restart(2, [1, 2])

    def stored():
        with connected(servers.host(1)) as client:
            return client.get("/zookeeper/config")[0].decode()

    def is_accepted(client):
        with contextlib.suppress(KazooException):
            return client.reconfig(right[1], None, None)

    eventually(lambda: "\nVoters: 1 2\n" in servers.quor(1), "the ensemble has grown")
    eventually(lambda: list(Path(servers.home(2)).glob("*.dynamic.*")), "server 2 has the list")
    assert typo in stored()
    servers.restart(2, [1, 2])
    if host == FOREIGN_HOST:
        # The corrected file looks like the outdated one of a server that has moved.
        record = Path(servers.home(2), "addresses.json")
        assert servers.processes.pop(2).wait(30) == 1
        assert f"remove {record}, and start again" in servers.log(2)
        record.unlink()
        servers.start(2)
    servers.restart(1, [1, 2])
    eventually(lambda: servers.mode(1), "server 1 serves")
    if method == "reconfig":
        with connected(servers.host(1)) as client:
            eventually(lambda: is_accepted(client), "no other change is in progress")
    elif part == "client" and servers.mode(1) != "leader":
        run(servers.binary, "move-leader", f"{servers.host(1)},{typo}", "1")
    eventually(lambda: typo not in stored(), "the leader stores the right address")
    servers.wait_members([1, 2])


@pytest.mark.parametrize("mistake", ["peer host", "client host", "client port", "freed port"])
def test_a_server_that_cannot_listen_on_its_stored_address_raises_an_alarm(files, cleanup, mistake):
    servers = files(RECONFIG)
    servers.begin([1, 2, 3])
    hosts = ",".join(map(servers.host, (1, 2, 3)))
    run(servers.binary, "move-leader", hosts, "1")
    occupied = cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
    other = f"127.0.0.1:{occupied.getsockname()[1]}"
    old = servers.location(3) if mistake == "peer host" else servers.host(3)
    new = other if "port" in mistake else old.replace("127.0.0.1", FOREIGN_HOST)
    right = servers.listing([3])[0]
    with connected(servers.host(1)) as client:
        client.reconfig(right.replace(old, new), None, None)
        eventually(lambda: "listen on its own address" in servers.quor(3), "the alarm is raised")
        if mistake == "freed port":
            occupied.close()
        else:
            client.reconfig(right, None, None)
    eventually(lambda: is_healthy(servers), "the alarm has ended")


def is_healthy(servers):
    return attempt(servers.binary, "status", servers.host(1)).returncode == 0


@pytest.mark.parametrize("settings", [[], RECONFIG])
def test_servers_that_list_themselves_as_wildcards_are_healthy(files, settings):
    servers = files(settings)
    for sid in (1, 2, 3):
        own = servers.location(sid)
        wildcard = own.replace("127.0.0.1", "0.0.0.0")
        servers.files[sid] = [it.replace(own, wildcard) for it in servers.listing([1, 2, 3])]
        servers.start(sid)
    servers.wait_serving()
    with connected(servers.host(1)) as client:
        shown = lambda: client.get("/zookeeper/config")[0]
        is_learned = lambda: b"server.1=" in shown() and b"=0.0.0.0" not in shown()
        eventually(is_learned, "the leader has learned its address")
    eventually(lambda: is_healthy(servers), "no server has an alarm")


def test_a_running_copy_of_a_member_raises_an_alarm(files):
    servers = files()
    servers.begin([1, 2, 3])
    servers.stop(3)
    shutil.copytree(servers.home(3), servers.home(4))
    servers.start(3)
    eventually(lambda: is_healthy(servers), "server 3 has returned")
    config = Path(servers.home(4), "zoo.cfg")
    text = config.read_text().replace(servers.home(3), servers.home(4))
    for ports in (servers.client_ports, servers.peer_ports):
        text = re.sub(rf"\b{ports[3]}\b", str(ports[4]), text)
    config.write_text(text)
    with subprocess.Popen(servers.command(config), stderr=subprocess.DEVNULL) as copy:
        try:
            eventually(lambda: "Alarm members: two processes" in servers.quor(1), "it is noticed")
        finally:
            copy.kill()
    eventually(lambda: is_healthy(servers), "the alarm has ended")
