"""Runs the loads from which `cargo xtask pgo` takes its profile."""

import os
import shutil

from benches.common import add_program, find_program, run_load
from benches.compare import paced
from harness.ensemble import PRODUCTION_SETTINGS, Ensemble

# The seconds of each load. The slow loads run longer, so that their code also counts as hot.
LOADS = {"set:3x1": 15, "set:16x1": 5, "mix:16x1": 5, "set:16x100": 2, "mix:16x100": 2}
LOADS |= {"get:16x100": 1, "create:16x100": 2}
# The seconds of the ordinary load at each rate, in writes per second.
RATES = {200: 30, 1000: 30}


def add_arguments(add):
    add_program(add)


def main(options):
    # Each server writes its profile when it stops. The profile of the clients is discarded.
    with Ensemble(find_program(options.program), 3, PRODUCTION_SETTINGS).running() as servers:
        with paced.sessions(servers.hosts) as connections:
            for rate, seconds in RATES.items():
                paced.write(connections, rate, seconds)
        for load, seconds in LOADS.items():
            run_load(
                servers.binary, servers.hosts, load, seconds, {"LLVM_PROFILE_FILE": os.devnull}
            )
    shutil.rmtree(servers.dir)
