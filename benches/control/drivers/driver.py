"""The driver of kazoo. __init__.py describes its input and its output.

It has one more command: `publish N` creates /events/N and gives /value the version N.
"""

import functools
import os
import sys
from concurrent.futures import ThreadPoolExecutor

from kazoo.client import KazooClient
from kazoo.exceptions import NodeExistsError
from kazoo.recipe.cache import TreeCache

STATES = {"CONNECTED": "connected", "SUSPENDED": "disconnected", "LOST": "expired"}


class Session:
    def __init__(self, name, hosts, timeout_s):
        self.name = name
        retry = {"max_tries": -1, "max_delay": 1}
        self.client = KazooClient(hosts, timeout_s, randomize_hosts=False, connection_retry=retry)
        self.client.add_listener(lambda state: self.print(STATES[state]))
        self.client.start_async()
        # After an error, only the same object can find the znode of its earlier attempt.
        self.lock = functools.cache(self.client.Lock)

    def print(self, line):
        os.write(1, f"{self.name} {line}\n".encode())

    def respond(self, request, command, argument):
        try:
            self.print(f"done {request} {self.run(command, argument) or 0}")
        except Exception as error:
            self.print(f"failed {request} {type(error).__name__}")

    def run(self, command, argument):
        match command:
            case "close":
                self.client.stop()
                self.client.close()
            case "read":
                self.client.get(argument)
            case "write":
                self.client.create(argument, bytes(100), sequence=True)
            case "watch":
                stat = self.client.exists(argument, self.on_event)
                return stat.version if stat else -1
            case "publish":
                transaction = self.client.transaction()
                transaction.create(f"/events/{argument}")
                transaction.set_data("/value", b"", int(argument) - 1)
                result = transaction.commit()[0]
                assert isinstance(result, str | NodeExistsError)
            case "Lock":
                assert self.lock(argument).acquire()
                self.print(f"locked {argument}")
            case "DataWatch":
                self.client.DataWatch(argument, self.on_data)
            case "TreeCache":
                self.cache = TreeCache(self.client, argument)
                self.cache.listen(self.on_tree)
                self.cache.start()

    def on_event(self, event):
        if event.path:
            self.print(f"event {event.path}")

    def on_data(self, _, stat):
        self.print(f"cached DataWatch {stat.version}")

    def on_tree(self, event):
        if event.event_data:
            self.print(f"cached TreeCache {event.event_data.stat.version}")


if __name__ == "__main__":
    sessions = {}
    threads = ThreadPoolExecutor(1000)
    for name, request, command, argument in map(str.split, sys.stdin):
        if command == "open":
            sessions[name] = Session(name, argument, int(request) / 1000)
        else:
            threads.submit(sessions[name].respond, request, command, argument)
