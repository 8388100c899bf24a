"""The measures, their tolerances, and the checks of safety."""

import itertools
import tomllib
from collections import namedtuple

from harness import ROOT

from .drivers import LIBRARIES

KNOWN_FAILURES = ROOT / "spec/known-failures.toml"
# A measure is the number of one library's spans of a kind, or the longest of them in seconds.
Measure = namedtuple("Measure", "kind is_count tolerance")
# A value is worse than another if it exceeds FACTOR times the other plus the tolerance.
FACTOR = 1.25
MEASURES = {
    # A library has three sessions on each server, and two of them send requests.
    "errors": Measure("error", True, 2),
    "disconnects": Measure("disconnect", True, 2),
    "lost_sessions": Measure("lost session", True, 0),
    # The Java client waits for up to a second before it reconnects.
    "longest_read": Measure("read", False, 1),
    "longest_write": Measure("write", False, 1),
    "event_delay": Measure("event", False, 1),
    "stale_cache": Measure("stale cache", False, 1),
    # The last ping precedes the death by up to a third of the timeout.
    "dead_holder": Measure("dead lock", False, 3),
}
# The sum of the times for which a library's clients were disconnected, and its tolerance.
DISCONNECTED = "disconnected"
OUTAGE_S = 60
# A longer stall of the machine can look like a failure to keepright, so the round does not count.
MAX_STALL_S = 0.2


def measure(spans):
    """Return the values of one run by measure and library."""
    values = {}
    for (name, it), library in itertools.product(MEASURES.items(), LIBRARIES):
        found = [span.seconds for span in spans if (span.kind, span.actor) == (it.kind, library)]
        if it.is_count or found:
            values[name, library] = len(found) if it.is_count else max(found)
        if it.kind == "disconnect":
            values[DISCONNECTED, library] = sum(found)
    return values


def worse(rounds, system, other):
    """Return the measures and libraries for which `system` is worse in every round."""

    def is_worse(key, results):
        # A client that stays disconnected has no further errors and no further disconnects.
        own_s, other_s = (results[it].values[DISCONNECTED, key[1]] for it in (system, other))
        if key[0] in ("errors", "disconnects") and other_s > FACTOR * own_s + OUTAGE_S:
            return False
        limit = FACTOR * results[other].values.get(key, 0) + MEASURES[key[0]].tolerance
        return results[system].values.get(key, 0) > limit

    keys = itertools.product(MEASURES, LIBRARIES)
    return [key for key in keys if rounds and all(is_worse(key, results) for results in rounds)]


def flaw(results):
    """Return the reason why the two runs of a round are not comparable, if there is one."""
    spans = [span for result in results.values() for span in result.spans]
    stall_s = max((span.seconds for span in spans if span.kind == "stall"), default=0)
    if stall_s > MAX_STALL_S:
        return f"the machine stalled for {stall_s:.2f} s"
    return None


def hit_same_servers(results):
    """Return whether each fault of a round has hit the same server in both systems."""
    one, other = (
        {(it["at_ms"], it["server"]) for it in result.faults if it["kind"] != "DegradedNetwork"}
        for result in results.values()
    )
    return one == other


def known_failures(plan_name, measure, library):
    """Return the ids of the known failures that list a disadvantage."""

    def lists(table):
        has_plan = plan_name in map(str, table.get(measure, []))
        return has_plan and library in table.get("libraries", LIBRARIES)

    entries = tomllib.loads(KNOWN_FAILURES.read_text()).get("failure", [])
    return [entry["id"] for entry in entries if lists(entry.get("control", {}))]


def check_locks(spans):
    """Describe each overlap of two holders, however short it is."""
    holds = [(span.detail.split()[0], span) for span in spans if span.kind == "holds"]
    for (path, one), (other_path, other) in itertools.combinations(holds, 2):
        start = max(one.start, other.start)
        end = min(one.end, other.end)
        if path == other_path and start < end:
            yield f"{path} has two holders from {start:.3f} s to {end:.3f} s"


def check_writes(names, acknowledged):
    """Check that sequential znodes contain each acknowledged write once, and in order."""
    pairs = [tuple(map(int, name.split("-"))) for name in names]
    applied = [number for number, _ in sorted(pairs, key=lambda pair: pair[1])]
    expected = set(acknowledged)
    if not expected:
        yield "no write was acknowledged"
    elif lost := expected - set(applied):
        yield f"acknowledged writes are lost: {sorted(lost)}"
    elif len(set(applied)) < len(applied):
        yield "a write was applied twice"
    elif [number for number in applied if number in expected] != acknowledged:
        yield "the writes are out of order"
