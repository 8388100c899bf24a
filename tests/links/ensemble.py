"""The common parts of names.py and paths.py, whose tests start, stop and move single servers."""

import os
import sys
import tempfile

from network import Network
from session import IDS


class MovableEnsemble:
    """The running servers by id, on a network with a spare host 4 to which a server can move."""

    def __init__(self, binary, folder):
        self.binary, self.folder = binary, folder
        self.network = Network([*IDS, 4])
        self.servers = {}

    def stop(self, sid):
        process = self.servers.pop(sid).process
        process.kill()
        process.wait()


def run_tests(ensemble_class, *tests):
    """Run the tests in order on one ensemble of the binary that the command line names."""
    with tempfile.TemporaryDirectory(prefix="keepright-links-") as folder:
        ensemble = ensemble_class(os.path.abspath(sys.argv[1]), folder)
        try:
            for test in tests:
                test(ensemble)
                print("ok:", test.__name__.replace("_", " "), flush=True)
        finally:
            for sid in list(ensemble.servers):
                ensemble.stop(sid)
            ensemble.network.end()
    print("PASSED")
