"""The kazoo clients of the failover benchmark. `Client` in __init__.py describes the commands.

The argument is the pause after each write in milliseconds.
"""

import os
import sys
import threading
import time
import traceback

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss

PAUSE_S = int(sys.argv[1]) / 1000
SESSION_TIMEOUT_S = 30


class Writer:
    """A session that creates sequential znodes, one at a time."""

    def __init__(self, hosts):
        self.suspended = 0
        self.client = KazooClient(hosts, timeout=SESSION_TIMEOUT_S, randomize_hosts=False)
        self.client.add_listener(self.on_state)
        self.client.start(SESSION_TIMEOUT_S)

    def on_state(self, state):
        self.suspended += state == KazooState.SUSPENDED

    def start(self, parent):
        self.writes, self.longest_s, self.suspended, self.failed = 0, 0.0, 0, []
        self.stopped = False
        self.thread = threading.Thread(target=self.run, args=[parent], daemon=True)
        self.thread.start()

    def run(self, parent):
        while not self.stopped:
            began = time.monotonic()
            while not self.create(f"{parent}/{self.writes}-"):
                self.failed.append(self.writes)
            self.longest_s = max(self.longest_s, time.monotonic() - began)
            self.writes += 1
            time.sleep(PAUSE_S)

    def create(self, path):
        """Return whether the write was acknowledged."""
        try:
            self.client.create(path, bytes(100), sequence=True)
            return True
        except ConnectionLoss:
            return False

    def close(self):
        self.client.stop()
        self.client.close()


def exit_on_error(thread):
    """End the process after any other error, such as an expired session."""
    traceback.print_exception(thread.exc_value)
    os._exit(1)


def main():
    threading.excepthook = exit_on_error
    writers = {}
    for line in sys.stdin:
        command, name, *arguments = line.split()
        writer = writers.get(name)
        if command == "open":
            if writer:
                writer.close()
            writers[name] = Writer(*arguments)
            respond(writers[name].client.client_id[0])
        elif command == "start":
            writer.start(*arguments)
        elif command == "stop":
            writer.stopped = True
        else:
            writer.thread.join()
            respond(writer.writes, int(writer.longest_s * 1e6), writer.suspended, *writer.failed)


def respond(*fields):
    # A single write keeps kazoo's log messages out of the line.
    os.write(1, f"= {' '.join(map(str, fields))}\n".encode())


main()
