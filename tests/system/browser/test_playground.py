"""Tests the playground in a real browser."""

import subprocess

import pytest

from harness.ensemble import free_ports

pytestmark = pytest.mark.quick

(PORT,) = free_ports(1)
PAGE = f"http://localhost:{PORT}/"


def start_check(check, spawn):
    process = spawn(check, "explore", "--port", str(PORT), stdout=subprocess.PIPE)
    assert PAGE in process.stdout.readline()
    return process


def open_page(browser, address="#zab"):
    browser.open(PAGE + address)
    browser.until("document.documentElement?.dataset.ready")


def count(browser, selector):
    return browser.value(f"document.querySelectorAll('{selector}').length")


def text(browser, element):
    return browser.value(f"document.getElementById('{element}').textContent")


def wait_until_idle(browser):
    """Wait until the page has played all steps."""
    browser.until(
        "document.getElementById('play').textContent == 'Run' && document.body.ariaBusy == 'false'",
        tries=1200,
    )


def wait_until_still(browser):
    """Wait until the messages have stopped moving, and those that fade out are gone."""
    browser.until("!document.querySelector('.message:disabled')")
    browser.until("document.body.ariaBusy == 'false' && !document.getAnimations().length")


def box(browser, selector):
    return browser.value(f"document.querySelector('{selector}').getBoundingClientRect().toJSON()")


COMMITTED = "document.querySelectorAll('.server .log .committed').length"
VIOLATED = "document.getElementById('verdict').classList.contains('violated')"
LEADERS = "document.querySelectorAll('.server[data-role=leading]').length"


def test_playground(browser, check, spawn):
    server = start_check(check, spawn)
    print("an ensemble:")
    open_page(browser)
    assert browser.value(LEADERS) == 1 and count(browser, ".server[data-role=following]") == 2, (
        "a leader and two followers"
    )
    browser.screenshot("playground-first")
    browser.click("[data-demo=write]")
    browser.until("document.querySelectorAll('.message').length > 0")
    browser.screenshot("playground-write")
    wait_until_idle(browser)
    assert browser.value(COMMITTED) == 3, "a write that all three servers have committed"

    current = "#steps [aria-current]"
    assert count(browser, current) == 1 and "Commit" in browser.value(
        f"document.querySelector('{current} svg').textContent"
    ), "the current step, marked in the diagram"
    words, strip, steps = (
        box(browser, f"{current} .number"),
        box(browser, f"{current} svg"),
        box(browser, "#steps"),
    )
    assert (
        words["right"] < strip["left"]
        and strip["top"] <= words["top"] < strip["bottom"] <= steps["bottom"] + 1
    ), "its arrow beside its text, in view"
    browser.click("[data-panel=state-card]")
    notation = browser.value("document.getElementById('notation').innerText")
    assert "highest accepted epoch" in notation and "Client 1" not in notation, (
        "the notation of this state, and no other"
    )
    assert count(browser, "#next .dimmed") == 0 and "hidden" in text(browser, "next-count"), (
        "no next step without effect"
    )
    browser.click("[data-panel=choices]")
    browser.click("#show-idle")
    browser.click("#next .dimmed button")
    shown = count(browser, "#steps li")
    browser.click("#show-idle")
    browser.click("#back")
    assert count(browser, "#steps li") == shown - 1 and "1 without" in text(
        browser, "steps-count"
    ), "a step without effect is hidden once it is not current"

    browser.click(".server[data-role=leading] [data-kind=c]")
    assert browser.value(LEADERS) == 0 and count(browser, ".server[data-role=down]") == 1, (
        "a leader that has crashed"
    )
    browser.click("#play")
    browser.until("document.querySelector('.server[data-role=leading]')")
    wait_until_idle(browser)
    assert browser.value(LEADERS) == 1 and browser.value(COMMITTED) == 2, (
        "a new leader that has the write"
    )
    assert not browser.value(VIOLATED), "that every invariant holds"

    print("manual steps:")
    browser.click("[data-demo=isolate]")
    browser.until("document.querySelectorAll('.link.down').length == 2")
    wait_until_idle(browser)
    browser.screenshot("playground-isolated")
    browser.click("#restart")
    browser.press("w")
    browser.until("document.querySelector('.message')")
    wait_until_still(browser)
    browser.drag(".message:not(.old)", "#drop-zone")
    assert text(browser, "current").endswith("is lost"), (
        "a message dragged to the drop zone is lost"
    )
    assert count(browser, "#steps .lost") == 1, "the diagram shows the loss"
    wait_until_still(browser)
    browser.click(".message[data-status=lost]")
    assert "receives Propose" in text(browser, "current"), "the lost message arrives late"
    browser.click(".link")
    assert count(browser, ".link.down") == 1, "a disconnected link"
    browser.click("#back")
    assert count(browser, ".link.down") == 0, "stepping back restores the link"
    address = browser.value("location.href")
    browser.click("#random")
    wait_until_idle(browser)
    assert not browser.value(VIOLATED), "a random walk without a violation"

    browser.click("#restart")
    browser.click(".server[data-role=leading] [data-kind='+']")
    assert "at server" in text(browser, "next-count"), "the next steps of one server"
    browser.press("/")
    for key in [*"client write", "Enter"]:
        browser.press(key)
    assert "=w1" in text(browser, "state") and count(browser, "#state .added") == 1, (
        "a step chosen by typing, and its diff"
    )

    print("shared URLs:")
    browser.value("document.documentElement.dataset.ready = ''")
    open_page(browser, "#" + address.split("#")[1])
    assert browser.value("location.href") == address, "the same steps, at the same position"
    open_page(browser, "#zk962")
    steps = int(browser.value("document.getElementById('slider').max"))
    assert (
        browser.value(VIOLATED) and steps > 5 and "local_primary_order" in text(browser, "verdict")
    ), "ZOOKEEPER-962, whose invariant is violated at the last step"
    browser.screenshot("playground-zk962")
    browser.click("#back")
    assert not browser.value(VIOLATED), "no violation one step earlier"
    browser.value(
        "(slider => { slider.value = 5; slider.oninput() })(document.getElementById('slider'))"
    )
    browser.settle()
    browser.click("#find-violation")
    browser.until(VIOLATED)
    assert "shortest path" in text(browser, "notice"), (
        "a search from the fifth step finds the violation"
    )
    open_page(browser, "#zab/d999")
    assert "no such message" in text(browser, "notice"), "an invalid step is rejected"

    print("the program:")
    open_page(browser)
    browser.value("document.getElementById('find-violation').click()")
    browser.until("/ahead|complete/.test(document.getElementById('notice').textContent)")
    browser.value(
        "(button => button.textContent == 'Stop the search' && button.click())(document.getElementById('find-violation'))"
    )
    browser.until("document.getElementById('find-violation').textContent == 'Find a violation'")
    assert "The search is" in text(browser, "notice"), (
        "a search that reports its progress, and ends"
    )
    position = text(browser, "position")
    server.kill()
    server.wait()
    browser.press("w")
    assert (
        "does not respond" in text(browser, "notice") and text(browser, "position") == position
    ), "a message when check has stopped"
    server = start_check(check, spawn)
    browser.press("w")
    assert "a client sends a write" in text(browser, "current"), "the same run after its restart"

    print("on a phone, in dark mode:")
    browser.call(
        "Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark"}]
    )
    browser.resize(390, 844, phone=True)
    open_page(browser)
    browser.click("[data-demo=write]")
    browser.until("document.querySelectorAll('.message').length > 0")
    browser.screenshot("playground-phone")
    assert browser.value("document.documentElement.scrollWidth <= 390"), (
        "nothing is wider than the screen"
    )
    assert (
        300 < box(browser, "#steps svg")["width"] and box(browser, "#steps svg")["right"] <= 390
    ), "the whole diagram without scrolling sideways"
    wait_until_idle(browser)
    browser.click("#open")
    browser.screenshot("playground-phone-bugs")
    assert count(browser, "#scenario-list button") >= 27, "a list of bugs"
    browser.value(
        "(search => { search.value = 'lost 962'; search.oninput() })(document.getElementById('filter-scenarios'))"
    )
    browser.click("#scenario-list button")
    browser.until(VIOLATED)
    wait_until_idle(browser)
    browser.screenshot("playground-phone-bug")
    assert "ZOOKEEPER-962" in text(browser, "scenario"), (
        "a bug that plays until its invariant is violated"
    )
