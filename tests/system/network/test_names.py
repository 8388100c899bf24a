"""Tests host names of servers, with a private /etc/hosts."""

import os

import pytest

from harness.network import IDS, MovableEnsemble, Server, whole
from harness.process import eventually, run

pytestmark = [pytest.mark.quick, pytest.mark.namespaces]


# The time limit in seconds. It is far below the minute after which every name is resolved again.
TIMEOUT_S = 20


class Ensemble(MovableEnsemble):
    def __init__(self, binary, folder):
        super().__init__(binary, folder)
        self.known = {}
        self.hosts = os.path.join(folder, "hosts")
        self.name({})
        run("mount", "--bind", self.hosts, "/etc/hosts")

    def name(self, hosts):
        """Make the names of these servers resolve to these hosts."""
        self.known |= hosts
        with open(self.hosts, "w") as file:
            file.writelines(
                f"{self.network.address(host)} server{sid}.test\n"
                for sid, host in self.known.items()
            )

    def start(self, sid):
        self.servers[sid] = Server(
            sid, self.binary, self.network, self.folder, self.known.get(sid), "server{}.test".format
        )


def a_name_that_is_not_known_at_the_start_is_waited_for(ensemble):
    ensemble.name({1: 1, 2: 2})
    for sid in IDS:
        ensemble.start(sid)
    first, _, late = ensemble.servers.values()
    eventually(lambda: late.field("quor", "Server"), "a server runs without its own name")
    eventually(
        lambda: "resolve" in (first.field("quor", "Link to server 3") or ""), "the name is reported"
    )
    ensemble.name({3: 3})
    whole(ensemble.servers.values(), TIMEOUT_S)


def a_name_that_moves_is_followed(ensemble):
    ensemble.stop(3)
    ensemble.name({3: 4})
    ensemble.start(3)
    whole(ensemble.servers.values(), TIMEOUT_S)


def test_late_and_changing_names(keepright, tmp_path):
    ensemble = Ensemble(keepright, tmp_path)
    a_name_that_is_not_known_at_the_start_is_waited_for(ensemble)
    a_name_that_moves_is_followed(ensemble)
