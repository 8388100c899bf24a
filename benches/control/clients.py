"""The applications that each library runs. They are the same for all libraries."""

import asyncio
import contextlib
import itertools

from .drivers import LIBRARIES

# The interval at which /value changes and a child of /events appears.
CHANGE_INTERVAL_S = 3
RETRY_S = 0.1


class RequestError(Exception):
    """The library has reported an error, or the session has expired."""


class Client:
    """An application with one session at a time. It opens a new one after an expiry."""

    def __init__(self, run, driver, home, hosts, timeout_s):
        self.run = run
        self.driver = driver
        self.home = home
        self.hosts = hosts
        self.timeout_s = timeout_s
        self.role = type(self).__name__
        self.recipes = LIBRARIES[driver.library]
        self.connected = asyncio.Event()
        self.numbers = itertools.count()
        self.requests = {}
        # The tasks that end with the session.
        self.tasks = []
        # The recipe of each lock that the client wants, and the locks that its session has gained.
        self.wanted = {}
        self.locked = set()

    def __str__(self):
        return f"the {self.role} of {self.driver.library} at server {self.home}"

    def open(self):
        self.has_session = False
        self.session = self.driver.open(self.hosts, self.timeout_s, self.on_line)

    def on_line(self, kind, *words):
        getattr(self, f"on_{kind}")(*words)
        # An application may use a lock only while its library reports a connection.
        for path in self.wanted:
            holds = path in self.locked and self.connected.is_set()
            self.switch("holds", holds, f"{path} {self.role}")

    def on_connected(self):
        self.connected.set()
        self.switch("disconnect", False, self.role)
        if not self.has_session:
            self.has_session = True
            self.on_session()

    def on_session(self):
        for path, recipe in self.wanted.items():
            self.spawn(self.retry(recipe, path))

    def on_disconnected(self):
        self.connected.clear()
        self.switch("disconnect", True, self.role)

    def on_expired(self):
        self.on_disconnected()
        if self.has_session:
            self.mark("lost session", self.role)
        self.locked.clear()
        while self.tasks:
            self.tasks.pop().cancel()
        for request in list(self.requests):
            self.on_failed(request, "expired")
        self.driver.close(self.session)
        self.open()

    def on_done(self, request, value):
        if not (future := self.requests.pop(request)).done():
            future.set_result(int(value))

    def on_failed(self, request, *error):
        if not (future := self.requests.pop(request)).done():
            future.set_exception(RequestError(" ".join(error)))

    def on_locked(self, path):
        self.locked.add(path)
        self.switch("dead lock", False, path)

    def on_unlocked(self, path):
        self.locked.discard(path)

    def on_change(self, version):
        """Start to wait for a change that the publishers now request."""

    def contend(self, path, recipe):
        self.wanted[path] = recipe
        if self.has_session:
            self.spawn(self.retry(recipe, path))

    def spawn(self, coroutine):
        self.tasks.append(self.run.spawn(coroutine))

    async def call(self, command, argument):
        while not self.connected.is_set():
            await self.connected.wait()
        request = str(next(self.numbers))
        self.requests[request] = asyncio.Future()
        self.driver.send(self.session, request, command, argument)
        return await self.requests[request]

    async def retry(self, command, argument):
        while True:
            with contextlib.suppress(RequestError):
                return await self.call(command, argument)
            await asyncio.sleep(RETRY_S)

    async def repeat(self, kind, attempt):
        """Perform operations one at a time. Each lasts until an attempt succeeds."""
        # The libraries take turns, at the same moments of the plan on both systems.
        interval_s = self.run.plan["interval_ms"] / 1000
        phase_s = interval_s * list(LIBRARIES).index(self.driver.library) / len(LIBRARIES)
        while not self.run.is_ending:
            self.switch(kind, True)
            for failures in itertools.count():
                try:
                    await attempt()
                    break
                except RequestError as error:
                    if not failures:
                        self.mark("error", f"{kind}: {error}")
                await asyncio.sleep(RETRY_S)
            self.switch(kind, False)
            await asyncio.sleep((phase_s - self.run.timeline.now()) % interval_s)

    def switch(self, kind, is_on, detail=""):
        self.run.timeline.switch(kind, self.driver.library, self.home, is_on, detail)

    def mark(self, kind, detail):
        self.switch(kind, True, detail)
        self.switch(kind, False, detail)


class Writer(Client):
    """Creates a sequential znode with a new number in each attempt."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.parent = f"/writes-{self.driver.library}-{self.home}"
        self.acknowledged = []

    async def write(self):
        number = next(self.numbers)
        await self.call("write", f"{self.parent}/{number}-")
        self.acknowledged.append(number)


class Reader(Client):
    """Reads /value, and caches it with each recipe. Without a recipe, it renews a plain watch."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.versions = dict.fromkeys(self.recipes.caches or ["watch"], -1)

    async def read(self):
        await self.call("read", "/value")

    def on_session(self):
        for recipe in self.versions:
            self.spawn(self.refresh() if recipe == "watch" else self.retry(recipe, "/value"))

    def on_event(self, _):
        self.spawn(self.refresh())

    async def refresh(self):
        self.on_cached("watch", await self.retry("watch", "/value"))

    def on_change(self, version):
        for recipe in self.versions:
            self.switch("stale cache", True, f"{recipe} {version}")

    def on_cached(self, recipe, version):
        for seen in range(self.versions[recipe], int(version)):
            self.switch("stale cache", False, f"{recipe} {seen + 1}")
        self.versions[recipe] = int(version)


class Watcher(Client):
    """Holds locks and waits for events. It sets all watches in advance, and then only pings."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.awaited = [f"/events/{version}" for version in self.run.versions]

    def on_connected(self):
        super().on_connected()
        # kazoo discards its watches with the connection. The other libraries restore them.
        if self.driver.library == "kazoo":
            self.spawn(self.watch())

    def on_session(self):
        super().on_session()
        self.spawn(self.watch())

    async def watch(self):
        for path in list(self.awaited):
            if await self.retry("watch", path) >= 0:
                self.on_event(path)

    def on_change(self, version):
        self.switch("event", True, f"/events/{version}")

    def on_event(self, path):
        self.switch("event", False, path)
        self.awaited = [it for it in self.awaited if it != path]


class Unmeasured(Client):
    """A client of which only the locks are recorded."""

    def switch(self, kind, is_on, detail=""):
        if kind == "holds":
            super().switch(kind, is_on, detail)


class Publisher(Unmeasured):
    """Requests each change. Every server has a publisher, and the first one succeeds."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.due = asyncio.Queue()
        self.run.spawn(self.publish())

    def on_change(self, version):
        self.due.put_nowait(version)

    async def publish(self):
        while True:
            await self.retry("publish", await self.due.get())
