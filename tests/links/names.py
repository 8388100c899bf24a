"""Servers that know each other by names: one that is not known at the start, and one that gets another address.

Runs in namespaces of its own, with its own /etc/hosts: see session.sh. Ends with 0 and PASSED.
"""

import os
import sys
import tempfile
import time

from network import Network, run
from session import IDS, Server, whole

# Far below the minute after which any name is looked up again; in seconds.
PATIENCE = 20


class Ensemble:
    def __init__(self, binary, folder):
        self.binary, self.folder = binary, folder
        # The last host is where a server moves to.
        self.network = Network([*IDS, 4])
        self.servers, self.known = {}, {}
        self.hosts = os.path.join(folder, "hosts")
        self.name({})
        run("mount", "--bind", self.hosts, "/etc/hosts")

    def name(self, hosts):
        """From now on the names of these servers lead to these hosts."""
        self.known |= hosts
        with open(self.hosts, "w") as file:
            file.writelines(f"{self.network.address(host)} server{sid}.test\n" for sid, host in self.known.items())

    def start(self, sid):
        self.servers[sid] = Server(sid, self.binary, self.network, self.folder, self.known[sid], "server{}.test".format)

    def stop(self, sid):
        server = self.servers.pop(sid)
        server.process.kill()
        server.process.wait()


def a_name_that_is_not_known_at_the_start_is_waited_for(ensemble):
    ensemble.name({1: 1, 2: 2})
    ensemble.start(1)
    ensemble.start(2)
    time.sleep(2)
    ensemble.name({3: 3})
    ensemble.start(3)
    whole(ensemble.servers.values(), PATIENCE)


def a_name_that_moves_is_followed(ensemble):
    ensemble.stop(3)
    ensemble.name({3: 4})
    ensemble.start(3)
    whole(ensemble.servers.values(), PATIENCE)


def main():
    with tempfile.TemporaryDirectory(prefix="keepright-names-") as folder:
        ensemble = Ensemble(os.path.abspath(sys.argv[1]), folder)
        try:
            for test in (a_name_that_is_not_known_at_the_start_is_waited_for, a_name_that_moves_is_followed):
                test(ensemble)
                print("ok:", test.__name__.replace("_", " "), flush=True)
        finally:
            for sid in list(ensemble.servers):
                ensemble.stop(sid)
            ensemble.network.end()
    print("PASSED")


if __name__ == "__main__":
    main()
