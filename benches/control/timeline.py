"""The record of one run. All measures, checks of locks and drawings derive from it."""

import asyncio
import time
from dataclasses import dataclass


@dataclass
class Span:
    """A period in the life of a server or a client. Times are seconds from the plan's start."""

    kind: str
    # A library, "server" or "machine".
    actor: str
    # The id of the server, or of the server on which the client has started.
    home: int
    detail: str
    start: float
    end: float | None = None

    @property
    def seconds(self):
        return self.end - self.start


class Timeline:
    def __init__(self):
        self.origin = time.monotonic()
        self.spans = []
        self.switches = {}

    def now(self):
        return time.monotonic() - self.origin

    async def reach(self, seconds):
        await asyncio.sleep(seconds - self.now())

    def restart(self):
        """Make this moment the time 0, and forget the spans that have ended."""
        self.origin = time.monotonic()
        self.spans = self.unfinished()
        for span in self.spans:
            span.start = 0

    def begin(self, kind, actor, home, detail=""):
        self.spans.append(Span(kind, actor, home, detail, self.now()))
        return self.spans[-1]

    def end(self, span):
        span.end = self.now()

    def switch(self, kind, actor, home, is_on, detail=""):
        """Record whether a condition holds. Each period in which it holds becomes one span."""
        key = (kind, actor, home, detail)
        if is_on and key not in self.switches:
            self.switches[key] = self.begin(*key)
        elif not is_on and key in self.switches:
            self.end(self.switches.pop(key))

    def unfinished(self):
        return [span for span in self.spans if span.end is None]
