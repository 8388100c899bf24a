"""Runs taskflow jobs and holds a tooz lock while the leader is killed. HOSTS lists the servers, and
harness/clients.py describes the output."""

import os
import threading
import time
from contextlib import closing, suppress

from taskflow import engines, task
from taskflow.conductors import backends as conductors
from taskflow.exceptions import JobFailure
from taskflow.jobs import backends as boards
from taskflow.patterns import linear_flow
from taskflow.persistence import backends as stores
from taskflow.persistence import models
from tooz import coordination

JOBS = 40
LIMIT = 50
done = set()


class Count(task.Task):
    def execute(self, number):
        time.sleep(0.1)
        done.add(number)


def flow():
    return linear_flow.Flow("count").add(Count())


def wait(holds, otherwise):
    deadline = time.monotonic() + LIMIT
    while not holds():
        assert time.monotonic() < deadline, otherwise
        time.sleep(0.1)


def coordinator(name):
    first, *others = os.environ["HOSTS"].split(",")
    found = coordination.get_coordinator(f"zookeeper://{first}?hosts={','.join(others)}", name)
    found.start(start_heart=True)
    return found


def board_of(store, location):
    board = boards.fetch(
        "counts", {"board": "zookeeper", "path": "/jobs", **location}, persistence=store
    )
    board.connect()
    return board


def conduct(store, location):
    """Run conductors as a supervisor would. A conductor exits if it loses its connection while it
    requests a job. Its successor has a new session, so the old claims are released."""
    while True:
        with closing(board_of(store, location)) as board, suppress(JobFailure):
            conductors.fetch(
                "blocking", "conductor", board, persistence=store, engine="serial"
            ).run()


def main():
    a, b = coordinator(b"a"), coordinator(b"b")
    assert a.get_lock(b"work").acquire()

    print(f"- {JOBS} jobs are done while the leader is killed", flush=True)
    location = {"hosts": os.environ["HOSTS"].split(","), "timeout": 15.0}
    store = stores.fetch({"connection": "zookeeper", "path": "/taskflow", **location})
    with closing(store.get_connection()) as connection:
        connection.upgrade()
    board = board_of(store, location)
    for number in range(JOBS):
        book = models.LogBook(f"book-{number}")
        detail = models.FlowDetail("count", f"flow-{number}")
        book.add(detail)
        with closing(store.get_connection()) as connection:
            connection.save_logbook(book)
        engines.save_factory_details(detail, flow, [], {}, backend=store)
        board.post(f"count-{number}", book=book, details={"store": {"number": number}})
    threading.Thread(target=conduct, args=(store, location), daemon=True).start()
    wait(lambda: len(done) > JOBS // 4, "no job is done")
    print("KILL leader", flush=True)
    wait(
        lambda: len(done) == JOBS and board.job_count == 0, f"{JOBS - len(done)} jobs are not done"
    )

    print("- the lock was held all the time", flush=True)
    lock = b.get_lock(b"work")
    assert not lock.acquire(blocking=False), "two have the lock"
    a.stop()
    assert lock.acquire(blocking=LIMIT), "the lock was not released"
    print("PASSED", flush=True)
    os._exit(0)


if __name__ == "__main__":
    main()
