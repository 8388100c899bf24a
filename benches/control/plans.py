"""Obtains plans in the format of `check-server simulate --print-plan`."""

import functools
import json
import re
from pathlib import Path

from benches.common import UsageError, find_program
from harness.process import output

from .servers import KINDS

# The kind of the one fault in each named plan, and its duration in milliseconds. The frozen leader
# resumes soon after ZooKeeper has replaced it.
NAMED = {
    "kill-leader": ("Kill", 5000),
    "stop-leader": ("Restart", 5000),
    "freeze-leader": ("Pause", 12_000),
}


def load(words, checker):
    """Return the plans by name. `checker` is the program check-server, or None to build it."""
    find_checker = functools.cache(lambda: find_program(checker, "check-server"))
    plans = {}
    for word in words:
        if seeds := re.fullmatch(r"(\d+)(?:-(\d+))?", word):
            for seed in map(str, range(int(seeds[1]), int(seeds[2] or seeds[1]) + 1)):
                text = output(find_checker(), "simulate", "--seed", seed, "--print-plan")
                plans[seed] = parse(seed, text)
        elif word in NAMED:
            plans[word] = leader_failure(*NAMED[word])
        elif Path(word).is_file():
            plans[Path(word).stem] = parse(word, Path(word).read_text())
        else:
            raise UsageError(f"{word} is not a seed, a range, a file or one of {', '.join(NAMED)}")
    if not plans:
        raise UsageError("the range has no seeds; write the lower seed first")
    return plans


def parse(name, text):
    """Parse a plan, and add the settings of the clients unless it has them."""
    try:
        plan = json.loads(text)
        unknown = {fault["kind"] for fault in plan["faults"]} - set(KINDS)
        homes = [server["id"] for server in plan["servers"]]
    except (ValueError, KeyError, TypeError) as error:
        raise UsageError(f"{name} is not a plan ({error!r}); start from a plan.json") from None
    if unknown:
        raise UsageError(f"the plan {name} has the faults {unknown}; use only {', '.join(KINDS)}")
    return {"homes": homes, "timeouts_s": [4, 6, 10, 10, 18, 30], "interval_ms": 1000} | plan


def leader_failure(kind, lasts_ms):
    """Return a plan in which the leader fails once. The followers have busy clients."""
    link = {"round_trip_ms": 0, "mbit": 10_000, "reorder": 0, "late_ms": 0}
    fault = {"kind": kind, "at_ms": 2000, "lasts_ms": lasts_ms, "target": "leader", "server": 3}
    return {
        "seed": 0,
        "duration_ms": 2000 + lasts_ms,
        "tree_bytes": 0,
        "servers": [{"id": sid, "observer": False} for sid in (1, 2, 3)],
        "links": [{"servers": pair} | link for pair in ([1, 2], [1, 3], [2, 3])],
        "faults": [fault],
        "homes": [1, 2],
        "timeouts_s": [30],
        "interval_ms": 20,
    }
