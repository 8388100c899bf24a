"""Tests the status page and the znode browser of a running ensemble."""

import json
import signal

import pytest

from harness.ensemble import PRODUCTION_SETTINGS, Ensemble, free_ports
from harness.process import Program, attempt, eventually

SCRIPT = """addauth digest ann:secret
create -p /app/config '{"replicas": 3, "note": "<img src=x onerror=alert(1)>"}' auth::cdrwa,world:anyone:r
create /app/payroll hunter2 auth::cdrwa
create '/app/a b+c' odd-name
create /app/binary \x01\x02
create -c /app/locks
create -e -s /app/locks/lock- worker-7
create /app/gone first
set /app/gone second
delete /app/gone
addWatch /app
"""


def has(selector, text):
    return f"document.querySelector('{selector}')?.innerText.includes({json.dumps(text)})"


def lacks(text):
    """Also looks at attributes and at elements that are not displayed."""
    return f"!document.querySelector('main').outerHTML.includes({json.dumps(text)})"


def on_both_screens(browser, name):
    for suffix, size in (("-phone", (390, 844, True)), ("", (1280, 900))):
        browser.resize(*size)
        assert browser.value(f"document.documentElement.scrollWidth <= {size[0]}"), (
            f"{name} is wider than the screen"
        )
        browser.screenshot(name + suffix)


def submit(browser, fields):
    for field, text in fields.items():
        browser.value(f"document.querySelector('{field}').value = {json.dumps(text)}")
    browser.click(f"{field} + button")


def check_znodes(browser, site):
    browser.open(f"{site}/znodes#path=/app/config")
    browser.shows(
        "data as text, never as markup",
        f"{has('#details pre', '<img src=x')} && !document.querySelector('img')",
    )
    browser.shows("the ACL without its password hash", has("#details", "digest:ann:x:cdrwa"))
    browser.shows(
        "a recursive watch on an ancestor", has("#details", "persistent recursive on /app")
    )
    browser.shows(
        "an unreadable znode is hidden", f"{has('#tree', '1 znode hidden')} && {lacks('payroll')}"
    )
    on_both_screens(browser, "znodes")
    browser.click("#tree a[href*='b%2Bc']")
    browser.shows("a name that needs encoding", has("#details pre", "odd-name"))
    browser.click("#tree a[href$=binary]")
    browser.shows("binary data in hexadecimal", has("#details pre", "01 02"))
    browser.click("[aria-label='Children of /app/locks']")
    browser.shows("the children of a znode", has("#tree", "lock-0000000000"))
    browser.click("#tree a[href$='0000']")
    browser.shows("the owner of an ephemeral znode", has("#details", "Ephemeral owner"))
    browser.click("#details dd a")
    browser.shows(
        "its session, with ephemeral znodes and watches",
        f"{has('#details h2', 'Session')} && {has('#details', '/app/locks/lock-')}",
    )
    on_both_screens(browser, "znodes-session")

    submit(browser, {"#path": "/app/payroll"})
    denied = (
        f"{has('#details', 'You may not read')} && {lacks('hunter2')} && !{has('#tree', 'payroll')}"
    )
    browser.shows("its path does not open the hidden znode", denied)
    submit(browser, {"#user": "ann", "#password": "guess"})
    browser.shows(
        "nor does a wrong password",
        f"{has('#identity', 'ann')} && document.querySelector('[aria-busy=false]') && {denied}",
    )
    browser.click("#sign-out")
    submit(browser, {"#user": "ann", "#password": "secret"})
    browser.shows(
        "its owner reads it", f"{has('#details pre', 'hunter2')} && {has('#tree', 'payroll')}"
    )
    on_both_screens(browser, "znodes-signed-in")
    browser.click("#sign-out")
    browser.shows("signing out hides it again", denied)


def check_status(browser, servers):
    def health(value):
        return f"document.querySelector('[data-of=health][data-is={value}]')"

    browser.click("nav a")
    browser.shows("live updates", has("#live", ", live"))
    browser.shows(
        "a healthy ensemble", f"{health('healthy')} && {has('h1', 'all 3 servers are healthy')}"
    )
    browser.shows(
        "the leader and the versions",
        f"document.querySelector('[data-is=leader]') && {has('table', 'keepright 0')}",
    )
    browser.shows("the rates as lines", "document.querySelector('polyline').points.length")
    on_both_screens(browser, "status-healthy")
    servers.kill(3)
    browser.shows(
        "a stopped server, with the reason",
        f"{health('degraded')} && {has('table', 'refused, and server 1 has no contact')}",
    )
    on_both_screens(browser, "status-degraded")

    unknown = f"{health('unknown')} && document.title == 'server 1 does not respond' && {has('h1', 'does not respond')}"
    servers.processes[1].send_signal(signal.SIGSTOP)
    browser.shows("a server that hangs", unknown)
    servers.processes[1].send_signal(signal.SIGCONT)
    browser.shows("its return", f"{health('degraded')} && {has('#live', ', live')}")
    servers.kill(1)
    browser.shows("a server that has died", unknown)
    browser.shows(
        "its last values in grey",
        "getComputedStyle(document.querySelector('section')).filter == 'grayscale(1)'",
    )
    on_both_screens(browser, "status-dead")


class WithClientAddresses(Ensemble):
    """The status page finds the other servers through the client addresses in the configuration."""

    def location(self, sid):
        return f"{super().location(sid)};{self.host(sid)}"


@pytest.mark.quick
def test_znode_browser_and_status_page(browser, start_servers, keepright):
    ports = free_ports(3)
    lines = [*PRODUCTION_SETTINGS, "admin.enableServer=true"]
    lines.append("DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=")
    servers = start_servers(
        lambda sid: [*lines, f"admin.serverPort={ports[sid - 1]}"], kind=WithClientAddresses
    )
    eventually(lambda: attempt(keepright, "status", servers.host(1)).returncode == 0, "good health")
    # This shell keeps its session, and with it an ephemeral znode and a watch.
    with Program([keepright, "shell", servers.host(1)]) as shell:
        shell.ask(SCRIPT + "sync", "^Sync is OK$")
        browser.resize(1280, 900)
        check_znodes(browser, f"http://localhost:{ports[0]}")
        check_status(browser, servers)
