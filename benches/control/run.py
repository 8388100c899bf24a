"""Runs one plan on one system, in its own namespaces."""

import asyncio
import contextlib
import json
import logging
import os
import random
import shutil
import sys
import tempfile
import time
from pathlib import Path

from harness.clients import connected
from harness.namespaces import isolated
from harness.process import LIMIT

from . import verdict
from .clients import CHANGE_INTERVAL_S, Publisher, Reader, Unmeasured, Watcher, Writer
from .drivers import Driver
from .servers import Servers
from .timeline import Timeline

DEAD_TIMEOUT_S = 10
WARM_UP_S = 3
# The longest wait after the plan. A span that has not ended by then counts with its time so far.
RECOVERY_S = 30
TICK_S = 0.05


def run_isolated(plan, system, tools, directory, kind=None):
    """Fill `directory` with the logs and with result.json. Call this in a new process.

    `kind` is a subclass of `Run`.
    """

    def main():
        os.chdir(directory)
        tempfile.tempdir = str(tools.directory)
        logging.disable()
        timeline = Timeline()
        with contextlib.redirect_stdout(None):
            servers = Servers(plan, tools.servers[system], tools, timeline)
        try:
            servers.prepare()
            # The namespace ends the tasks and the processes, so the loop needs no shutdown.
            run = (kind or Run)(plan, servers, timeline)
            result = asyncio.new_event_loop().run_until_complete(run.supervise(tools))
        finally:
            for sid in servers.processes:
                Path(f"server-{sid}.log").write_text(servers.log(sid))
            servers.kill(*servers.processes)
            shutil.rmtree(servers.dir)
        Path("result.part").write_text(json.dumps(result, default=vars))
        Path("result.part").rename("result.json")

    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    try:
        isolated(main)
    except AssertionError as error:
        sys.exit(f"{directory}: {error}")


class Run:
    def __init__(self, plan, servers, timeline):
        self.plan = plan
        self.servers = servers
        self.timeline = timeline
        self.random = random.Random(plan["seed"])
        self.versions = range(1, plan["duration_ms"] // 1000 // CHANGE_INTERVAL_S + 1)
        self.clients = []
        # The path, the recipe, the first holder and the waiter of each lock.
        self.locks = []
        self.tasks = []
        self.is_ending = False

    async def supervise(self, tools):
        """Return the result of the run. An error in any task ends it."""
        async with asyncio.TaskGroup() as self.group:
            self.spawn(self.servers.observe())
            for library, command in tools.drivers.items():
                driver = await Driver.start(library, command)
                self.spawn(driver.dispatch())
                self.add_clients(driver)
            await self.prepare()
            began = time.time()
            await self.execute()
            for task in self.tasks:
                task.cancel()
        for span in self.timeline.unfinished():
            self.timeline.end(span)
        violations = [*verdict.check_locks(self.timeline.spans), *self.check_writes()]
        record = {"unix_time": began, "faults": self.servers.injected}
        return record | {"violations": violations, "spans": self.timeline.spans}

    def spawn(self, coroutine):
        self.tasks.append(self.group.create_task(coroutine))
        return self.tasks[-1]

    def all(self, role):
        return [client for client in self.clients if isinstance(client, role)]

    def add_clients(self, driver):
        def add(role, home, timeout_s, host=self.servers.host):
            order = sorted(self.servers.ids, key=lambda sid: (sid != home, self.random.random()))
            self.clients.append(role(self, driver, home, list(map(host, order)), timeout_s))
            return self.clients[-1]

        watchers = []
        # A fault can hit different servers in the two systems, so all servers have equal clients.
        timeout_s = self.random.choice(self.plan["timeouts_s"])
        for home in self.plan["homes"]:
            add(Reader, home, timeout_s)
            add(Writer, home, timeout_s)
            watchers.append(add(Watcher, home, timeout_s))
            if driver.library == "kazoo":
                add(Publisher, home, 30)
        recipes = watchers[0].recipes.locks
        pairs = list(zip(watchers, watchers[1:] + watchers[:1]))
        if recipes:
            waiter = self.random.choice(watchers)
            doomed = add(Unmeasured, waiter.home, DEAD_TIMEOUT_S, self.servers.second_host)
            pairs.append((doomed, waiter))
        for recipe in recipes:
            for number, pair in enumerate(pairs):
                self.locks.append((f"/{driver.library}-{recipe}-{number}", recipe, *pair))

    def create_znodes(self):
        paths = ["/value", "/events", *(writer.parent for writer in self.all(Writer))]
        with connected(self.servers.hosts) as client:
            transaction = client.transaction()
            for path in paths + [path for path, *_ in self.locks]:
                transaction.create(path)
            assert all(isinstance(result, str) for result in transaction.commit())

    async def prepare(self):
        def missing():
            found = [f"the session of {it}" for it in self.clients if not it.connected.is_set()]
            found += [path for path, _, holder, _ in self.locks if path not in holder.locked]
            found += [f"a cache of {it}" for it in self.all(Reader) if -1 in it.versions.values()]
            return found

        await asyncio.to_thread(self.create_znodes)
        for client in self.clients:
            client.open()
        for path, recipe, holder, _ in self.locks:
            holder.contend(path, recipe)
        assert await within(LIMIT, lambda: not missing()), f"not ready without a fault: {missing()}"
        for path, recipe, _, waiter in self.locks:
            waiter.contend(path, recipe)
        for reader in self.all(Reader):
            self.spawn(reader.repeat("read", reader.read))
        for writer in self.all(Writer):
            self.spawn(writer.repeat("write", writer.write))
        await asyncio.sleep(WARM_UP_S)

    async def execute(self):
        def has_recovered():
            return {span.kind for span in self.timeline.unfinished()} <= {"leader", "holds"}

        self.timeline.restart()
        self.spawn(self.record_stalls())
        self.spawn(self.kill_holders())
        for fault in self.plan["faults"]:
            self.spawn(self.servers.inject(fault))
        for version in self.versions:
            await self.timeline.reach(version * CHANGE_INTERVAL_S)
            for client in self.clients:
                client.on_change(version)
        await self.timeline.reach(self.plan["duration_ms"] / 1000)
        self.is_ending = True
        await within(RECOVERY_S, has_recovered)

    async def kill_holders(self):
        """Cut off one holder of each kind of lock shortly before the first fault."""
        first_ms = min((fault["at_ms"] for fault in self.plan["faults"]), default=0)
        await self.timeline.reach(first_ms / 1000 - 0.5)
        await self.servers.cut_second_hosts()
        for path, _, holder, waiter in self.locks:
            if isinstance(holder, Unmeasured):
                waiter.switch("dead lock", path not in waiter.locked, path)

    async def record_stalls(self):
        """Record when this process runs late. The servers and drivers then probably do so too."""
        while True:
            due = self.timeline.now() + TICK_S
            await self.timeline.reach(due)
            if self.timeline.now() > due + TICK_S:
                span = self.timeline.begin("stall", "machine", 0)
                span.start = due
                self.timeline.end(span)

    def check_writes(self):
        self.servers.wait_serving()
        for sid in self.servers.ids:
            with connected(self.servers.host(sid)) as client:
                client.sync("/")
                for writer in self.all(Writer):
                    names = client.get_children(writer.parent)
                    for problem in verdict.check_writes(names, writer.acknowledged):
                        yield f"{writer.parent} on server {sid}: {problem}"


async def within(seconds, condition):
    """Wait for a condition, and return whether it holds."""
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        await asyncio.sleep(0.2)
    return condition()
