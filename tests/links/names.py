"""Tests host names of servers: one that does not resolve at first, and one whose address changes.

session.sh runs it in separate namespaces with their own /etc/hosts. It prints PASSED on success.
"""

import os

from ensemble import MovableEnsemble, run_tests
from network import run
from session import IDS, Server, wait_until, whole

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
            file.writelines(f"{self.network.address(host)} server{sid}.test\n" for sid, host in self.known.items())

    def start(self, sid):
        self.servers[sid] = Server(sid, self.binary, self.network, self.folder, self.known.get(sid), "server{}.test".format)


def a_name_that_is_not_known_at_the_start_is_waited_for(ensemble):
    ensemble.name({1: 1, 2: 2})
    for sid in IDS:
        ensemble.start(sid)
    first, _, late = ensemble.servers.values()
    wait_until(lambda: late.field("quor", "Server"), "a server runs without its own name")
    wait_until(lambda: "resolve" in (first.field("quor", "Link to server 3") or ""), "the name is reported")
    ensemble.name({3: 3})
    whole(ensemble.servers.values(), TIMEOUT_S)


def a_name_that_moves_is_followed(ensemble):
    ensemble.stop(3)
    ensemble.name({3: 4})
    ensemble.start(3)
    whole(ensemble.servers.values(), TIMEOUT_S)


if __name__ == "__main__":
    run_tests(
        Ensemble,
        a_name_that_is_not_known_at_the_start_is_waited_for,
        a_name_that_moves_is_followed,
    )
