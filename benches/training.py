"""Runs the loads from which `cargo xtask pgo` takes its profile.

They include real client libraries, an election and much idle time, so that the profile does not
fit only the benchmark.
"""

import contextlib
import itertools
import os
import random
import shutil
import time

from benches.common import add_program, find_program, run_load
from benches.compare import Curator, mostly_idle, paced
from harness.clients import connected
from harness.ensemble import PRODUCTION_SETTINGS, Ensemble

# The seconds of each load. The slow loads run longer, so that their code also counts as hot.
LOADS = {"set:1x1": 5, "set:16x1": 3, "mix:16x1": 3, "set:16x100": 2, "mix:16x100": 1}
LOADS |= {"get:16x100": 1, "create:16x100": 1}
RATES = {5: 10, 100: 10, 700: 10}
MOSTLY_IDLE = [mostly_idle.reads, mostly_idle.pings, mostly_idle.short_sessions, mostly_idle.events]
SECONDS = 6


def use_kazoo(hosts, seconds):
    """Register services, change their configuration, and pass tasks through a queue."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connected(it)) for it in hosts.split(",")]
        clients[0].create("/app/config", makepath=True)
        clients[0].create("/app/members")
        for client in clients:
            client.DataWatch("/app/config", lambda *_: None)
            client.ChildrenWatch("/app/members", lambda *_: None)
        end = time.monotonic() + seconds
        for number, client in enumerate(itertools.cycle(clients)):
            value = random.randbytes(random.choice([10, 300, 5000]))
            member = client.create("/app/members/m-", value, ephemeral=True, sequence=True)
            with client.transaction() as transaction:
                transaction.check(member, 0)
                transaction.set_data("/app/config", value)
            client.Queue("/app/queue").put(value)
            client.sync("/app")
            client.Queue("/app/queue").get()
            with client.Lock(f"/app/locks/{number % 5}"):
                client.exists(member)
            client.delete(member)
            if time.monotonic() > end:
                return


def add_arguments(add):
    add_program(add)


def main(options):
    with Ensemble(find_program(options.program), 3, PRODUCTION_SETTINGS).running() as servers:
        hosts = servers.hosts
        with paced.sessions(hosts) as connections:
            for rate, seconds in RATES.items():
                paced.write(connections, rate, seconds)
        for load in MOSTLY_IDLE:
            with load(hosts) as run_for:
                run_for(SECONDS)
        use_kazoo(hosts, SECONDS)
        with Curator() as curator:
            curator.run("locks", SECONDS, *hosts.split(","))
            curator.run("watch", SECONDS, *hosts.split(",")[:2])
        # Each server writes its profile when it stops. The profile of the clients is discarded.
        for load, seconds in LOADS.items():
            run_load(servers.binary, hosts, load, seconds, {"LLVM_PROFILE_FILE": os.devnull})
        leader = servers.wait_serving()
        servers.stop(leader)
        servers.start(leader)
        servers.wait_serving()
        time.sleep(SECONDS)
    shutil.rmtree(servers.dir)
