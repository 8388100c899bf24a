"""Runs the same plans of faults on keepright and on ZooKeeper, and compares what five client
libraries experience.

The exit status is 1 if a lock of keepright has two holders, if it loses an acknowledged write, or
if a disadvantage occurs in every round of a plan and is not in spec/known-failures.toml. Finished
rounds are kept, so the same command continues after an interruption.
"""

import functools
import hashlib
import json
import multiprocessing
import os
import sys
import tempfile
from collections import namedtuple
from multiprocessing.pool import ThreadPool
from pathlib import Path

from benches.common import UsageError, add_program, build_flush_delayer, find_program
from harness import ROOT, namespaces
from harness.ensemble import zookeeper_command
from harness.process import run as run_command

from . import drivers, plans, report, verdict
from .run import run_isolated
from .timeline import Span

HERE = Path(__file__).resolve().parent
# The plans whose disadvantages are listed in the known failures.
SEEDS = "401-440"
# The number of rounds of a plan that may be discarded.
SPARE_ROUNDS = 3

# A temporary directory, the commands by system and by library, and the two helpers in C.
Tools = namedtuple("Tools", "directory servers drivers relay flushes")
Result = namedtuple("Result", "spans values violations faults")


def add_arguments(add):
    add_program(add)
    kinds = f"seeds, ranges, JSON files, {', '.join(plans.NAMED)}"
    add("--plans", nargs="+", default=[SEEDS], metavar="PLAN", help=f"{kinds} (default: {SEEDS})")
    add("--rounds", type=int, default=1, help="the least number of rounds per plan (default: 1)")
    add("--repeats", type=int, default=2, help="how often a disadvantage must recur (default: 2)")
    add("--jobs", type=int, default=1, help="the plans that run at the same time (default: 1)")
    add("--checker", help="the program check-server (default: make a release build)")
    add("--results", type=Path, default=ROOT / "target/control", help="default: target/control")


def main(options):
    if min(options.rounds, options.repeats, options.jobs) < 1:
        raise UsageError("--rounds, --repeats and --jobs must be at least 1")
    if not (namespaces.are_available() and os.access("/dev/net/tun", os.W_OK)):
        raise UsageError("this needs iproute2, network namespaces and /dev/net/tun; run it as root")
    chosen = plans.load(options.plans, options.checker)
    program = find_program(options.program)
    options.results = options.results.resolve() / digest(Path(program).read_bytes())
    print(f"The results for this build are in {options.results}.", flush=True)
    failures = []
    with tempfile.TemporaryDirectory() as directory, ThreadPool(options.jobs) as pool:
        job = functools.partial(compare, options, build_tools(program, Path(directory)))
        for lines, problems in pool.imap_unordered(job, chosen.items()):
            print("", *lines, *problems, sep="\n", flush=True)
            failures += problems
    if failures:
        sys.exit("\n".join(["\nFAILED:", *failures]))
    print(f"\nNo new disadvantage in {len(chosen)} plan(s).")


def build_tools(program, directory):
    return build_server_tools(program, directory)._replace(drivers=drivers.build(directory))


def build_server_tools(program, directory):
    """Return the tools without the drivers of the client libraries."""
    servers = {
        "keepright": [program, "server", "--config"],
        "ZooKeeper": zookeeper_command("3.9", *drivers.JAVA_OPTIONS),
    }
    run_command("cc", "-O2", "-o", directory / "relay", HERE / "relay.c", "-lm")
    return Tools(directory, servers, None, directory / "relay", build_flush_delayer(directory))


def compare(options, tools, named_plan):
    """Run a plan until its verdict is clear. Return the lines of its report, and its failures."""
    name, plan = named_plan
    text = json.dumps(plan, indent=1, sort_keys=True)
    directory = options.results / f"{name}-{digest(text.encode())}"
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "plan.json").write_text(text)
    lines = [f"## Plan {name}", ""]
    problems = []
    rounds = []
    for number in range(1, max(options.rounds, 1 + options.repeats) + SPARE_ROUNDS + 1):
        results = run_round(plan, tools, directory / str(number))
        if not results:
            problems.append(f"a run has not finished; see the logs in {directory}/{number}")
            break
        image = directory / f"{number}/timelines.svg"
        image.write_text(report.drawing(f"Plan {name}, round {number}", plan, results))
        # A violation needs no repetition, and also counts in a discarded round.
        problems += [f"in round {number}, {it}" for it in results["keepright"].violations]
        flaw = verdict.flaw(results)
        lines.append(f"* {image}" + (f" is discarded: {flaw}" if flaw else ""))
        lines += [f"  * On ZooKeeper, {it}." for it in results["ZooKeeper"].violations]
        rounds += [] if flaw else [results]
        found = verdict.worse(rounds, "keepright", "ZooKeeper")
        if len(rounds) >= options.rounds and (not found or len(rounds) > options.repeats):
            lines += ["", report.table(rounds), ""]
            if found and not verdict.hit_same_servers(results):
                replayed = replay(plan, tools, directory / str(number), results)
                if replayed and not verdict.flaw(replayed):
                    lines += ["With ZooKeeper's faults on the same servers as keepright's:", ""]
                    lines += [report.table([replayed]), ""]
                    found = verdict.worse([*rounds, replayed], "keepright", "ZooKeeper")
            known = {key: verdict.known_failures(name, *key) for key in found}
            lines += sorted({f"Known failure: {it}" for ids in known.values() for it in ids})
            for measure, library in (key for key in found if not known[key]):
                problems.append(f"{measure} of {library} is worse in all {len(rounds)} rounds")
            break
    else:
        problems.append("too many rounds were discarded; delete them, and use an idle machine")
    return lines, [f"plan {name}: {problem}" for problem in problems]


def run_round(plan, tools, directory):
    """Run both systems at the same time. Return their results, or None if a run fails."""
    files = {system: directory / system / "result.json" for system in tools.servers}
    process = functools.partial(multiprocessing.get_context("spawn").Process, daemon=True)
    runs = [
        process(target=run_isolated, args=(plan, system, tools, file.parent))
        for system, file in files.items()
        if not file.exists()
    ]
    for each in runs:
        each.start()
    for each in runs:
        each.join()
    if all(file.exists() for file in files.values()):
        return {system: read_result(file) for system, file in files.items()}
    return None


def replay(plan, tools, directory, results):
    """Run ZooKeeper with the faults that keepright had in a round. Return None if the run fails.

    A fault that follows keepright's leader can hit every server in turn, and thus also the clients
    that have moved away from it, while on ZooKeeper it hits only one.
    """
    plan = plan | {"faults": results["keepright"].faults}
    tools = tools._replace(servers={"ZooKeeper": tools.servers["ZooKeeper"]})
    replayed = run_round(plan, tools, directory / "same-servers")
    return replayed and results | replayed


def read_result(file):
    record = json.loads(file.read_text())
    spans = [Span(**span) for span in record["spans"]]
    return Result(spans, verdict.measure(spans), record["violations"], record["faults"])


def digest(data):
    return hashlib.sha256(data).hexdigest()[:8]
