"""Opens a counterexample of each kind of model in the explorer."""

import re
import urllib.request
from pathlib import Path

import pytest

from harness.ensemble import free_ports
from harness.process import eventually, output

pytestmark = pytest.mark.quick


@pytest.fixture
def explore(check, check_server, spawn):
    """A function that serves a model, and returns the link that `check COMMAND MUTANT` prints."""

    def serve(model, command, mutant):
        (port,) = free_ports(1)
        program = check_server if model == "service" else check
        spawn(program, "explore", model, "--mutant", mutant, "--port", str(port), log="check.log")
        steps = re.search("#/steps/.*", output(program, command, mutant))[0]
        eventually(lambda: f":{port}" in Path("check.log").read_text(), "the explorer listens")
        return f"http://localhost:{port}/{steps}"

    return serve


def markup(browser):
    """Return the rendered page without its script, whose text would match many expectations."""
    page = browser.value("document.documentElement?.outerHTML ?? ''")
    return re.sub(r'(?s)<script type="module">.*?</script>', "", page)


def expect(browser, texts):
    for description, text in texts.items():
        eventually(lambda: text in markup(browser), f"{description} ({text})")


def at(step):
    return f"by('position').textContent.startsWith('step {step} of')"


def write(browser, field, text):
    browser.click(field)
    for key in text:
        browser.press(key)


def test_zab(browser, explore):
    url = explore("zab", "mutants", "keep_own_history")
    browser.resize(1700, 1300)
    browser.open(url)
    expect(
        browser,
        {
            "the name of the model": "zab (3,1,1,0), mutant keep_own_history</h1>",
            "steps with the numbers that check gives them": "step 17 of 17",
            "the name of a message at its arrow": ">AckEpoch",
            "actions as sentences": "server 1 is elected leader",
            "messages by their names": "FollowerInfo(accepted",
            "the path to the counterexample": "a client sends a write to leader 1",
            "the sequence diagram": 'class="strip" height',
            "the diagram's lane for each server": "server 3</span>",
            "the violated invariant": "violates committed_survives",
            "the servers, one per line": "epochs 2/2; [-]",
            "the changed line before the last step": "- s2 FOLLOWING 3 in epoch 2; epochs 1/2; [1.1=w1]",
            "the changed line after it": "+ s2 FOLLOWING 3 in epoch 2; epochs 1/2; [-]",
            "the explanation of the violation": "has been delivered, but is on the disk of",
        },
    )
    browser.screenshot("explorer-zab", whole=False)

    browser.open(url + "/0")
    expect(
        browser,
        {
            "a step that changes nothing": "Nothing differs.",
            "the state after it": "  s2 FOLLOWING 3 in epoch 2; epochs 1/2; [-]",
        },
    )

    browser.open(url + "@8")
    expect(
        browser,
        {
            "an earlier state of the path": 'role="status">a client sends a write to leader 1',
            "the steps enabled in that state": "server 2 receives Propose(epoch 1, 1.1=w1 after 0) from server 1",
        },
    )

    site = url.partition("#")[0]
    urllib.request.urlopen(urllib.request.Request(site + ".search", method="POST")).close()
    browser.open(url)
    expect(browser, {"a link to the result of the search": ">counterexample</a>"})

    browser.open(browser.value("document.getElementById('stateright').href"))
    expect(
        browser,
        {
            "the name of the model in stateright's own explorer": "zab (3,1,1,0), mutant keep_own_history</span>",
            "the same state there": "BROKEN: committed_survives",
            "the violated property": "Counterexample found",
            "steps with the same numbers there": 'class="path-list" start="0"',
        },
    )


def test_ensemble(browser, explore):
    browser.resize(1700, 1300)
    browser.open(explore("ensemble", "bugs", "zk975"))
    expect(
        browser,
        {
            "the diagram's lane for each server": "server 3</span>",
            "votes": "Status(votes for 2, has 0/0)",
            "the state of the election": "LOOKING, votes for 3",
            "the line that the last step changed": "+ s1 FOLLOWING 2 in epoch 1, serving",
            "the violated invariant": "violates leader_undisturbed",
        },
    )
    browser.screenshot("explorer-ensemble", whole=False)


def test_service(browser, explore):
    browser.resize(1700, 1300)
    browser.open(explore("service", "mutants", "stale_connection_accepted"))
    expect(
        browser,
        {
            "actions as sentences": "client 1 sends delete /a to server 2",
            "the diagram's lane for each client": "client 1</span>",
            "the clients, one per line": "c1 no connection",
            "the changed line before the last step": "proposed 2.3=delete /a",
            "the changed line after it": "+ log ... 2.1=open session, 2.2=nothing, 2.3=delete /a",
            "the violated invariant": "violates requests_in_order",
        },
    )
    browser.screenshot("explorer-service", whole=False)


def test_controls_on_a_phone(browser, explore):
    shows = browser.shows
    browser.resize(390, 600)
    browser.open(explore("zab", "mutants", "keep_own_history"))
    browser.until("document.querySelector('#properties li')")
    browser.value("by = id => document.getElementById(id)")
    browser.press("ArrowLeft")
    shows("the left arrow steps back without scrolling the page", f"{at(16)} && scrollY == 0")
    shows(
        "the current step, marked beside its part of the diagram",
        "by('steps').querySelector('[aria-current]:has(.strip) .number').textContent == '16.'",
    )
    shows(
        "no next step without effect",
        "!by('next').querySelector('.dimmed') && by('next-count').textContent.includes('hidden')",
    )
    assert browser.value("document.documentElement.scrollWidth <= 390"), (
        "the page is wider than a phone"
    )
    browser.value("by('baseline').value = 0")
    browser.click("#only-differences")
    shows(
        "only the differences from the initial state",
        "/^(- s.*\\n\\+ s.*\\n){3}  sent/.test(by('state').textContent)",
    )
    write(browser, "#filter-steps", "trunc")
    shows("the steps that match a word", "by('steps').children.length == 2")
    write(browser, "#filter-properties", "commit")
    shows("the properties that match a word", "by('properties').children.length == 1")
    browser.press("Escape")
    browser.press("ArrowLeft")
    shows("Escape leaves the field", at(15))
    browser.click("#slider")
    shows("the slider moves to the middle of the path", f"{at(8)} || {at(9)}")
    browser.value("history.back()")
    shows("the browser's back button undoes the move", at(15))
    browser.click("#next button")
    shows(
        "a next step replaces the rest of the path", "by('position').textContent == 'step 16 of 16'"
    )
    browser.press("Backspace")
    shows("Backspace removes the last step", "by('position').textContent == 'step 15 of 15'")
