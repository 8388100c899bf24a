"""Checks that a rejection fails one request of each client library, and nothing else.

A proxy rejects the requests, so that the test can compare error codes. `spec/service/refusals.md`
has the results. The option `--all-refusals` tries all candidates, and `-s` shows the table.

A driver gets the proxy's address in the variable HOSTS, and one path for each case as arguments.
Such a *root* is `/LIBRARY/CODE/FORM/CALL`. For each root, the driver opens a session, acquires a
lock or creates an ephemeral, and applies the call to `ROOT/refused`. It then prints
`= ROOT error|unrelated|silent kept|lost`. The words say whether the caller has seen the rejection,
another exception or nothing, and whether it still has its session, its locks and its leadership.
"""

import collections
import re
import sys
from pathlib import Path

import pytest

from harness import packages
from harness.clients import connected
from harness.memory import REFUSED
from harness.process import LIMIT, attempt, run
from harness.proxy import Proxy
from zookeeper.wire import CREATES, Op, Response, number, text

HERE = Path(__file__).parent
DRIVERS = HERE / "refusals"

CANDIDATES = [-1, -2, -3, -5, -6, -7, -8, -100, -102, -114]
# A rejected multi always has the results of its operations. The form says whether its header has the
# error too. The form `rule` is that of the specification.
OTHER_FORMS = ["never", "always"]
# The proxy accepts a request after this many rejections, which exceeds each limit on retries.
MAX_REFUSALS = 6

BASIC = "create set watch multi"
JAVA = f"{BASIC} async_create async_multi"
KAZOO = f"{BASIC} async_create retry Lock Election Party Counter put_all ChildrenWatch DataWatch"
CALLS = {
    "java-3.4": JAVA,
    "java-3.9": JAVA,
    "curator": f"""{JAVA} async_set async_watch InterProcessMutex InterProcessReadWriteLock
        InterProcessSemaphoreV2 DistributedDoubleBarrier DistributedAtomicLong PersistentNode
        CuratorCache""",
    "kazoo": KAZOO,
    "kazoo-retry": KAZOO,
    "aiozk": f"{BASIC} Lock LeaderElection",
    "c": f"{BASIC} async_multi",
    "node": BASIC,
    "node-native": "create set watch",
    "go": f"{BASIC} Lock",
    "rust": f"{BASIC} lock",
    "clickhouse": "multi",
}
MULTIS = {"multi", "async_multi", "put_all"}

REFUSED_PATH = re.compile(rb"(/[\w.-]+/(-\d+)/(\w+)/\w+)/refused")
WRITES = {*CREATES, Op.SET_DATA}
READS = {Op.EXISTS, Op.GET_DATA, Op.GET_CHILDREN, Op.GET_CHILDREN2}


@pytest.mark.parametrize("library", CALLS)
def test_a_refusal_fails_only_its_request(library, start_servers, options):
    calls = CALLS[library].split()
    codes = CANDIDATES if options.all_refusals else [REFUSED]
    columns = {f"{code}/rule": calls for code in codes}
    if options.all_refusals:
        columns |= {f"{REFUSED}/{form}": sorted(MULTIS & set(calls)) for form in OTHER_FORMS}
    roots = [f"/{library}/{column}/{call}" for column in columns for call in columns[column]]
    verdicts = measure(start_servers(count=1), library, roots)

    for column, names in columns.items():
        groups = collections.defaultdict(list)
        for name in names:
            groups[verdicts[f"/{library}/{column}/{name}"]].append(name)
        notes = [f"{verdict}: {' '.join(groups[verdict])}" for verdict in groups if verdict != "ok"]
        if names:
            print(f"| {library} | {column} | {'; '.join(notes) or 'ok'} |")
    chosen = {call: verdicts[f"/{library}/{REFUSED}/rule/{call}"] for call in calls}
    assert not {call: it for call, it in chosen.items() if it not in ("ok", "repeats")}


def measure(servers, library, roots):
    """Run the driver of a library, and return the verdict for each root."""
    command, variables = driver(library)
    with connected(servers.hosts) as client:
        for root in roots:
            client.ensure_path(f"{root}/refused")
            # If a LockingQueue has these children, its first write is the multi.
            if root.endswith("/put_all"):
                client.create(f"{root}/refused/entries")
                client.create(f"{root}/refused/taken")
    proxy = RefusingProxy(servers.client_ports[1])
    variables["HOSTS"] = f"127.0.0.1:{proxy.port}"
    printed = attempt(*command, *roots, env=variables, timeout=5 * LIMIT).stdout
    reports = {root: rest for root, *rest in re.findall(r"^= (\S+) (\w+) (\w+)$", printed, re.M)}
    assert reports.keys() == set(roots), f"the driver has not reported each case:\n{printed}"

    def verdict(root):
        outcome, session = reports[root]
        assert proxy.attempts[root], f"the proxy has rejected nothing for {root}"
        if session == "lost":
            return "lost"
        if outcome == "silent" and proxy.attempts[root] > MAX_REFUSALS:
            return "repeats"
        return "ok" if outcome == "error" else outcome

    return {root: verdict(root) for root in roots}


class RefusingProxy(Proxy):
    """Rejects the writes and the new watches in each subtree `ROOT/refused`."""

    def __init__(self, port):
        self.attempts = collections.Counter()
        super().__init__(port)

    def filters(self):
        pending = {}
        has_read_features = False

        def on_request(request):
            nonlocal has_read_features
            xid, kind = request[:4], int.from_bytes(request[4:8], "big")
            has_read_features |= kind == Op.GET_DATA and request[12:].startswith(b"/keeper/")
            adds_watch = kind == Op.ADD_WATCH or (kind in READS and request[-1])
            match = REFUSED_PATH.search(request)
            if not match or not (kind in WRITES or kind == Op.MULTI or adds_watch):
                return request
            root, code, form = match[1].decode(), int(match[2]), match[3].decode()
            self.attempts[root] += 1
            if self.attempts[root] > MAX_REFUSALS:
                return request
            if kind == Op.MULTI:
                is_in_header = {"rule": not has_read_features, "never": False, "always": True}[form]
                pending[xid] = number(code if is_in_header else 0) + results(request[8:], code)
            else:
                pending[xid] = number(code)
            # The server answers a read instead, which keeps the responses in order.
            return xid + number(Op.EXISTS) + text("/") + b"\0"

        def on_response(response):
            refusal = pending.pop(response[:4], None)
            return response[:12] + refusal if refusal else response

        return on_request, on_response


def results(multi, code):
    """Return the results of a multi whose first operation that stores data fails with `code`."""
    reader, kinds = Response(multi), []
    while (kind := reader.take(">i?i")[0]) != Op.ERROR:
        kinds.append(kind)
        reader.string()
        if kind in WRITES:
            reader.string()
        if kind in CREATES:
            reader.access()
        reader.take(">i")
    first = next(index for index, kind in enumerate(kinds) if kind in WRITES)
    # ZooKeeper reports RuntimeInconsistency for the operations that it has not tried.
    codes = [0] * first + [code] + [-2] * (len(kinds) - first - 1)
    body = b"".join(number(Op.ERROR) + b"\0" + number(it) + number(it) for it in codes)
    return body + number(-1) + b"\1" + number(-1)


def driver(library):
    """Install a library, and return the command and the variables of its driver."""
    match library.split("-"):
        case ["java", version]:
            return java(version), {}
        case ["curator"]:
            return java("3.9"), {}
        case ["kazoo", *_]:
            return [sys.executable, DRIVERS / "kazoo_calls.py"], {}
        case ["aiozk" | "clickhouse"]:
            return [packages.python(library) / "python", DRIVERS / f"{library}_calls.py"], {}
        case ["node", *_]:
            return ["node", DRIVERS / "calls.js"], {"MODULES": packages.npm(library)}
        case ["c"]:
            packages.debian("c-library")
            run("cc", "-DTHREADED", "-Wall", "-o", "calls", DRIVERS / "calls.c", "-lzookeeper_mt")
            return ["./calls"], {}
        case ["go"]:
            packages.debian("go")
            variables = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "CGO_ENABLED": "0"}
            run("go", "build", "-o", "calls", DRIVERS / "calls.go", env=variables)
            return ["./calls"], {}
        case ["rust"]:
            target = packages.CACHE / "rust-session"
            run("cargo", "build", "--quiet", "--locked", "--target-dir", target, cwd=HERE / "rust")
            return [target / "debug/refusals"], {}


def java(version):
    run("javac", "-cp", packages.zookeeper("3.9"), "-d", ".", DRIVERS / "Calls.java")
    # On Java 14 and later, ZooKeeper 3.4 looks up this name instead of the address.
    Path("hosts").write_text("127.0.0.1 localhost 127.0.0.1/<unresolved>\n")
    options = ["-Djdk.net.hosts.file=hosts", "-XX:TieredStopAtLevel=1"]
    return ["java", *options, "-cp", f"{packages.zookeeper(version)}:.", "Calls"]
