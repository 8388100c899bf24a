"""Tests the playground in a real browser.

Usage: playground.py CHECK [FOLDER]    saves screenshots in FOLDER
"""
import subprocess
import sys
import tempfile
from pathlib import Path

from chromium import Browser, free_ports

[port] = free_ports(1)
page = f"http://localhost:{port}/"
pictures = Path(sys.argv[2]) if len(sys.argv) > 2 else None
passed = failed = 0


def start_check():
    process = subprocess.Popen([sys.argv[1], "explore", "--port", str(port)], stdout=subprocess.PIPE, text=True)
    assert page in process.stdout.readline()
    return process


def expect(what, holds):
    global passed, failed
    passed, failed = passed + bool(holds), failed + (not holds)
    print(f"  {'seen' if holds else 'MISSING'}: {what}")


def screenshot(browser, name):
    if pictures:
        pictures.mkdir(parents=True, exist_ok=True)
        browser.value("new Promise(done => setTimeout(done, 600))")  # Wait for animations.
        browser.picture(pictures / f"playground-{name}.png", whole=True)


def open_page(browser, address=""):
    browser.open(page + address)
    browser.until("document.documentElement?.dataset.ready")


def count(browser, selector):
    return browser.value(f"document.querySelectorAll('{selector}').length")


def text(browser, element):
    return browser.value(f"document.getElementById('{element}').textContent")


def wait_until_idle(browser):
    """Wait until the page has played all steps."""
    browser.until("document.getElementById('play').textContent == 'Run' && document.body.ariaBusy == 'false'", tries=1200)


def box(browser, selector):
    return browser.value(f"document.querySelector('{selector}').getBoundingClientRect().toJSON()")


COMMITTED = "document.querySelectorAll('.server .log .committed').length"
VIOLATED = "document.getElementById('verdict').classList.contains('violated')"
LEADERS = "document.querySelectorAll('.server[data-role=leading]').length"

# The helper processes of Chromium may still write to the profile after it has exited.
with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
    browser = Browser(profile)
    check = start_check()
    try:
        print("an ensemble:")
        open_page(browser)
        expect("a leader and two followers", browser.value(LEADERS) == 1 and count(browser, ".server[data-role=following]") == 2)
        screenshot(browser, "first")
        browser.click("[data-demo=write]")
        browser.until("document.querySelectorAll('.message').length > 0")
        screenshot(browser, "write")
        wait_until_idle(browser)
        expect("a write that all three servers have committed", browser.value(COMMITTED) == 3)

        current = "#steps [aria-current]"
        expect("the current step, marked in the diagram", count(browser, current) == 1 and "Commit" in browser.value(f"document.querySelector('{current} svg').textContent"))
        words, strip, steps = box(browser, f"{current} .number"), box(browser, f"{current} svg"), box(browser, "#steps")
        expect("its arrow beside its text, in view", words["right"] < strip["left"] and strip["top"] <= words["top"] < strip["bottom"] <= steps["bottom"] + 1)
        notation = browser.value("document.getElementById('notation').innerText")
        expect("the notation of this state, and no other", "highest accepted epoch" in notation and "Client 1" not in notation)
        expect("no next step without effect", count(browser, "#next .dimmed") == 0 and "hidden" in text(browser, "next-count"))
        browser.click("#show-idle")
        browser.click("#next .dimmed button")
        shown = count(browser, "#steps li")
        browser.click("#show-idle")
        browser.click("#back")
        expect("a step without effect is hidden once it is not current", count(browser, "#steps li") == shown - 1 and "1 without" in text(browser, "steps-count"))

        browser.click(".server[data-role=leading] [data-kind=c]")
        expect("a leader that has crashed", browser.value(LEADERS) == 0 and count(browser, ".server[data-role=down]") == 1)
        browser.click("#play")
        browser.until("document.querySelector('.server[data-role=leading]')")
        wait_until_idle(browser)
        expect("a new leader that has the write", browser.value(LEADERS) == 1 and browser.value(COMMITTED) == 2)
        expect("that every invariant holds", not browser.value(VIOLATED))

        print("manual steps:")
        browser.click("[data-demo=isolate]")
        browser.until("document.querySelectorAll('.link.down').length == 2")
        wait_until_idle(browser)
        screenshot(browser, "isolated")
        browser.click("#restart")
        browser.press("w")
        browser.until("document.querySelector('.message')")
        browser.value("new Promise(done => setTimeout(done, 500))")
        browser.drag(".message:not(.old)", "#drop-zone")
        expect("a message dragged to the drop zone is lost", text(browser, "current").endswith("is lost"))
        expect("the diagram shows the loss", count(browser, "#steps .lost") == 1)
        browser.value("new Promise(done => setTimeout(done, 500))")
        browser.click(".message[data-status=lost]")
        expect("the lost message arrives late", "receives Propose" in text(browser, "current"))
        browser.click(".link")
        expect("a disconnected link", count(browser, ".link.down") == 1)
        browser.click("#back")
        expect("stepping back restores the link", count(browser, ".link.down") == 0)
        address = browser.value("location.href")
        browser.click("#random")
        wait_until_idle(browser)
        expect("a random walk without a violation", not browser.value(VIOLATED))

        browser.click("#restart")
        browser.click(".server[data-role=leading] [data-kind='+']")
        expect("the next steps of one server", "at server" in text(browser, "next-count"))
        browser.press("/")
        for key in [*"client write", "Enter"]:
            browser.press(key)
        expect("a step chosen by typing, and its diff", "=w1" in text(browser, "state") and count(browser, "#state .added") == 1)

        print("shared URLs:")
        browser.value("document.documentElement.dataset.ready = ''")
        open_page(browser, "#" + address.split("#")[1])
        expect("the same steps, at the same position", browser.value("location.href") == address)
        open_page(browser, "#zk962")
        steps = int(browser.value("document.getElementById('slider').max"))
        expect("ZOOKEEPER-962, whose invariant is violated at the last step", browser.value(VIOLATED) and steps > 5
               and "local_primary_order" in text(browser, "verdict"))
        screenshot(browser, "zk962")
        browser.click("#back")
        expect("no violation one step earlier", not browser.value(VIOLATED))
        browser.value("(slider => { slider.value = 5; slider.oninput() })(document.getElementById('slider'))")
        browser.settle()
        browser.click("#find-violation")
        browser.until(VIOLATED)
        expect("a search from the fifth step finds the violation", "shortest path" in text(browser, "notice"))
        open_page(browser, "#zab/d999")
        expect("an invalid step is rejected", "no such message" in text(browser, "notice"))

        print("the program:")
        open_page(browser)
        browser.value("document.getElementById('find-violation').click()")
        browser.until("/ahead|complete/.test(document.getElementById('notice').textContent)")
        browser.value("(button => button.textContent == 'Stop the search' && button.click())(document.getElementById('find-violation'))")
        browser.until("document.getElementById('find-violation').textContent == 'Find a violation'")
        expect("a search that reports its progress, and ends", "The search is" in text(browser, "notice"))
        position = text(browser, "position")
        check.kill()
        check.wait()
        browser.press("w")
        expect("a message when check has stopped", "does not respond" in text(browser, "notice") and text(browser, "position") == position)
        check = start_check()
        browser.press("w")
        expect("the same run after its restart", "a client sends a write" in text(browser, "current"))

        print("on a phone, in dark mode:")
        browser.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark"}])
        browser.resize(390, 844, phone=True)
        open_page(browser)
        browser.click("[data-demo=write]")
        browser.until("document.querySelectorAll('.message').length > 0")
        screenshot(browser, "phone")
        expect("nothing is wider than the screen", browser.value("document.documentElement.scrollWidth <= 390"))
        expect("the whole diagram without scrolling sideways", 300 < box(browser, "#steps svg")["width"] and box(browser, "#steps svg")["right"] <= 390)
        wait_until_idle(browser)
        browser.click("#open")
        screenshot(browser, "phone-bugs")
        expect("a list of bugs", count(browser, "#scenario-list button") > 40)
        browser.value("(search => { search.value = 'lost 962'; search.oninput() })(document.getElementById('filter-scenarios'))")
        browser.click("#scenario-list button")
        browser.until(VIOLATED)
        wait_until_idle(browser)
        screenshot(browser, "phone-bug")
        expect("a bug that plays until its invariant is violated", "ZOOKEEPER-962" in text(browser, "scenario"))
        expect("no script errors", not browser.script_errors)
        print("\n".join(browser.script_errors), end="")
    finally:
        browser.close()
        check.kill()

print(f"{passed} passed, {failed} failed")
sys.exit(failed > 0)
