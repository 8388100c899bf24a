"""Runs the loads from which `cargo xtask pgo` takes its profile. The argument is the program."""

import os
import shutil
import sys

from harness.benchmarks import run_load
from harness.ensemble import PRODUCTION_SETTINGS, Ensemble

# The seconds of each load. The slow loads run longer, so that their code also counts as hot.
LOADS = {"set:3x1": 15, "set:16x1": 5, "mix:16x1": 5, "set:16x100": 2, "mix:16x100": 2}
LOADS |= {"get:16x100": 1, "create:16x100": 2}

# Each server writes its profile when it stops. The profile of the clients is discarded.
with Ensemble(sys.argv[1], 3, PRODUCTION_SETTINGS).running() as servers:
    for load, seconds in LOADS.items():
        run_load(servers.binary, servers.hosts, load, seconds, {"LLVM_PROFILE_FILE": os.devnull})
shutil.rmtree(servers.dir)
