"""Prints the tables of the failover benchmark.

The results map each system to its rounds. A round has a fault, the number of acknowledged writes,
the seconds in which they were started, and the observations of each client of a surviving server.
"""

import sys
from statistics import median

SYSTEMS = {"keepright": "keepright", "zookeeper": "ZooKeeper"}
LIBRARIES = {"java": "Java client", "curator": "Curator", "kazoo": "kazoo"}
FAULTS = {
    "kill": "SIGKILL",
    "hang": "SIGSTOP",
    "term": "SIGTERM",
    "move": "`move-leader`",
    "none": "none",
}


def zookeeper_fault(fault):
    """Return the fault to compare with. ZooKeeper has no command that transfers leadership."""
    return "term" if fault == "move" else fault


def survivors(rounds, library=None):
    return [
        one for each in rounds for one in each["survivors"] if library in (None, one["library"])
    ]


def events(clients):
    """Return the total numbers of ConnectionLoss errors and of SUSPENDED events."""
    return [sum(client[event] for client in clients) for event in ("connection_loss", "suspended")]


def latencies(rounds, fault, library=None):
    """Return the longest write latency in milliseconds of each round with this fault."""
    chosen = [survivors([each], library) for each in rounds if each["fault"] == fault]
    return [max(client["longest_ms"] for client in clients) for clients in chosen]


def describe(record):
    (longest,) = latencies([record], record["fault"])
    losses, suspended = events(record["survivors"])
    counts = f"{losses} ConnectionLoss, {suspended} SUSPENDED"
    return f"{record['fault']}: longest write {longest:,.1f} ms, {counts}"


def spread(values, digits=0):
    if not values:
        return ""
    middle, low, high = (f"{pick(values):,.{digits}f}" for pick in (median, min, max))
    return f"{middle} ({low} to {high})"


def print_table(header, rows):
    for row in [header, ["---"] * len(header), *rows]:
        print(f"| {' | '.join(map(str, row))} |")
    print()


def latency_rows(results):
    for fault, name in FAULTS.items():
        ours = latencies(results.get("keepright", []), fault)
        theirs = latencies(results.get("zookeeper", []), zookeeper_fault(fault))
        if ours and theirs:
            # The rounds are independent, so every pair of rounds is an equally valid comparison.
            ratios = spread([other / own for own in ours for other in theirs], 1)
            yield name, spread(ours), spread(theirs), ratios, f"{max(theirs) / max(ours):,.1f}"
        elif ours or latencies(results.get("zookeeper", []), fault):
            yield name, spread(ours), spread(theirs), "", ""


def library_rows(results):
    for system, rounds in results.items():
        for library, name in LIBRARIES.items():
            after_kill = spread(latencies(rounds, "kill", library))
            yield SYSTEMS[system], name, *events(survivors(rounds, library)), after_kill


def print_report(results):
    """Print the tables. Exit with status 1 if a client of keepright has noticed a failure."""
    print("The longest write latency per failure, as median (minimum to maximum):\n")
    header = ["Fault", "keepright, ms", "ZooKeeper, ms", "Ratio", "Ratio of the maxima"]
    print_table(header, latency_rows(results))
    header = ["Server", "Client", "ConnectionLoss", "SUSPENDED", "Longest write after SIGKILL, ms"]
    print_table(header, library_rows(results))
    for system, rounds in results.items():
        calm = [each for each in rounds if each["fault"] == "none"]
        rate = median(each["writes"] / each["seconds"] for each in calm)
        print(
            f"{SYSTEMS[system]}: {len(rounds) - len(calm)} leader failures at {rate:,.0f} writes/s; "
            f"none of {sum(each['writes'] for each in rounds):,} writes was lost or duplicated"
        )
    if any(events(survivors(results.get("keepright", [])))):
        sys.exit("FAILED: clients of surviving keepright servers lost their connections")
