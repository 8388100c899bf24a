"""Tests the status page and the znode browser of a running ensemble.

Usage: status.py KEEPRIGHT [FOLDER]    saves screenshots in FOLDER
"""
import json
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from chromium import Browser, free_ports

program = sys.argv[1]
pictures = Path(sys.argv[2]) if len(sys.argv) > 2 else None
ports = {id: dict(zip(("peer", "election", "client", "admin"), row)) for id, row in enumerate(zip(*[iter(free_ports(12))] * 4), 1)}
host = f"127.0.0.1:{ports[1]['client']}"
site = f"http://localhost:{ports[1]['admin']}"

SCRIPT = """addauth digest ann:secret
create -p /app/config '{"replicas": 3, "note": "<img src=x onerror=alert(1)>"}' auth::cdrwa,world:anyone:r
create /app/payroll hunter2 auth::cdrwa
create '/app/a b+c' odd-name
create /app/binary \x01\x02
create -c /app/locks
create -e -s /app/locks/lock- worker-7
addWatch /app
"""


def start_server(work, id):
    data = Path(work, str(id))
    data.mkdir(exist_ok=True)
    lines = [f"server.{n}=127.0.0.1:{own['peer']}:{own['election']};{own['client']}" for n, own in ports.items()]
    lines += [f"dataDir={data}", f"admin.serverPort={ports[id]['admin']}"]
    (data / "zoo.cfg").write_text("\n".join(lines) + "\n")
    return subprocess.Popen([program, "server", "--config", data / "zoo.cfg", f"-Dmyid={id}"], stderr=subprocess.DEVNULL)


def wait_until_healthy():
    for _ in range(300):
        if subprocess.run([program, "status", host], capture_output=True).returncode == 0:
            return
        time.sleep(0.1)
    sys.exit("the ensemble does not become healthy")


def has(selector, text):
    return f"document.querySelector('{selector}')?.innerText.includes({json.dumps(text)})"


def lacks(text):
    """Also looks at attributes and at elements that are not displayed."""
    return f"!document.querySelector('main').outerHTML.includes({json.dumps(text)})"


def on_both_screens(name):
    for suffix, size in (("-phone", (390, 844, True)), ("", (1280, 900))):
        browser.resize(*size)
        assert browser.value(f"document.documentElement.scrollWidth <= {size[0]}"), f"{name} is wider than the screen"
        if pictures:
            browser.picture(pictures / f"{name}{suffix}.png", whole=True)


def submit(fields):
    for field, text in fields.items():
        browser.value(f"document.querySelector('{field}').value = {json.dumps(text)}")
    browser.click(f"{field} + button")


def test_znodes():
    browser.open(f"{site}/znodes#path=/app/config")
    browser.shows("data as text, never as markup", f"{has('#details pre', '<img src=x')} && !document.querySelector('img')")
    browser.shows("the ACL without its password hash", has("#details", "digest:ann:x:cdrwa"))
    browser.shows("a recursive watch on an ancestor", has("#details", "persistent recursive on /app"))
    browser.shows("an unreadable znode is hidden", f"{has('#tree', '1 znode hidden')} && {lacks('payroll')}")
    on_both_screens("znodes")
    browser.click("#tree a[href*='b%2Bc']")
    browser.shows("a name that needs encoding", has("#details pre", "odd-name"))
    browser.click("#tree a[href$=binary]")
    browser.shows("binary data in hexadecimal", has("#details pre", "01 02"))
    browser.click("[aria-label='Children of /app/locks']")
    browser.shows("the children of a znode", has("#tree", "lock-0000000000"))
    browser.click("#tree a[href$='0000']")
    browser.shows("the owner of an ephemeral znode", has("#details", "Ephemeral owner"))
    browser.click("#details dd a")
    browser.shows("its session, with ephemeral znodes and watches", f"{has('#details h2', 'Session')} && {has('#details', '/app/locks/lock-')}")
    on_both_screens("znodes-session")

    submit({"#path": "/app/payroll"})
    denied = f"{has('#details', 'You may not read')} && {lacks('hunter2')} && !{has('#tree', 'payroll')}"
    browser.shows("its path does not open the hidden znode", denied)
    submit({"#user": "ann", "#password": "guess"})
    browser.shows("nor does a wrong password", f"{has('#identity', 'ann')} && document.querySelector('[aria-busy=false]') && {denied}")
    browser.click("#sign-out")
    submit({"#user": "ann", "#password": "secret"})
    browser.shows("its owner reads it", f"{has('#details pre', 'hunter2')} && {has('#tree', 'payroll')}")
    on_both_screens("znodes-signed-in")
    browser.click("#sign-out")
    browser.shows("signing out hides it again", denied)


def test_status(servers):
    def health(value):
        return f"document.querySelector('[data-of=health][data-is={value}]')"

    browser.click("nav a")
    browser.shows("live updates", has("#live", ", live"))
    browser.shows("a healthy ensemble", f"{health('healthy')} && {has('h1', 'all 3 servers are healthy')}")
    browser.shows("the leader and the versions", f"document.querySelector('[data-is=leader]') && {has('table', 'keepright 0')}")
    browser.shows("the rates as lines", "document.querySelector('polyline').points.length")
    on_both_screens("status-healthy")
    servers[3].kill()
    browser.shows("a stopped server, with the reason", f"{health('degraded')} && {has('table', 'refused, and server 1 has no contact')}")
    on_both_screens("status-degraded")

    unknown = f"{health('unknown')} && document.title == 'server 1 does not respond' && {has('h1', 'does not respond')}"
    servers[1].send_signal(signal.SIGSTOP)
    browser.shows("a server that hangs", unknown)
    servers[1].send_signal(signal.SIGCONT)
    browser.shows("its return", f"{health('degraded')} && {has('#live', ', live')}")
    servers[1].kill()
    browser.shows("a server that has died", unknown)
    browser.shows("its last values in grey", "getComputedStyle(document.querySelector('section')).filter == 'grayscale(1)'")
    on_both_screens("status-dead")


# The helper processes of Chromium may still write to the profile after it has exited.
with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as work:
    browser = Browser(f"{work}/profile", 1280, 900)
    processes = {id: start_server(work, id) for id in ports}
    try:
        wait_until_healthy()
        # This shell keeps its session, and with it an ephemeral znode and a watch.
        shell = processes["shell"] = subprocess.Popen([program, "shell", host], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        print(SCRIPT + "sync", file=shell.stdin, flush=True)
        assert "Sync is OK\n" in shell.stdout
        test_znodes()
        test_status(processes)
        assert not browser.script_errors, browser.script_errors
    finally:
        browser.close()
        for process in processes.values():
            process.kill()
            process.wait()
print("passed")
