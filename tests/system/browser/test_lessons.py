"""Plays the lessons in a real browser, from `check explore` and from the files of the book."""

import re
import subprocess
import tomllib
from pathlib import Path

import pytest

from harness import ROOT, process
from harness.ensemble import free_ports

LESSONS = tomllib.loads((ROOT / "models/zab/src/playground/lessons.toml").read_text())["lesson"]
IS_IDLE = """document.getElementById('play').textContent != 'Pause'
    && document.body.ariaBusy == 'false' && !document.getAnimations().length"""

# Lists the elements that are outside the window or cover each other.
LAYOUT_PROBLEMS = """(() => {
    const selector = '.server, .message:enabled, .link, #links text, #summary, #lesson, #controls, #lessons'
    const boxes = [...document.querySelectorAll(selector)]
        .filter(element => element.checkVisibility())
        .map(element => [element.textContent, element.getBoundingClientRect()])
    const overlap = (a, b) => Math.min(a.right - b.left, b.right - a.left, a.bottom - b.top, b.bottom - a.top)
    const problems = boxes.filter(([, a]) =>
        a.right > innerWidth || a.bottom > innerHeight || boxes.some(([, b]) => a != b && overlap(a, b) > 2))
    const { scrollWidth, scrollHeight } = document.documentElement
    return scrollWidth > innerWidth || scrollHeight > innerHeight ? ['the page'] : problems.map(([text]) => text)
})()"""


@pytest.fixture(scope="module")
def book(options):
    """The directory of the built book."""
    if not options.book:
        process.run("cargo", "xtask", "book", cwd=ROOT)
    return Path(options.book or ROOT / "target/book")


@pytest.fixture
def origin(request, browser, spawn):
    """Open the page, and return where it comes from."""
    if request.param == "static":
        url = (request.getfixturevalue("book") / "playground/index.html").as_uri()
    else:
        (port,) = free_ports(1)
        url = f"http://localhost:{port}/"
        check = request.getfixturevalue("check")
        server = spawn(check, "explore", "--port", str(port), stdout=subprocess.PIPE)
        assert url in server.stdout.readline()
    # On a screen of 1366 by 768 pixels, the bars of the browser and the system leave this much.
    browser.resize(1366, 640)
    motion = {"name": "prefers-reduced-motion", "value": "reduce"}
    browser.call("Emulation.setEmulatedMedia", features=[motion])
    browser.open(url)
    browser.until("document.documentElement?.dataset.ready")
    # Shorten the pauses between the steps of an animation.
    browser.value(
        "(real => setTimeout = (run, ms) => real(run, ms / 100))(setTimeout.bind(window))"
    )
    return request.param


def visible(browser, selector):
    """Return the visible text of all matching elements."""
    return browser.value(f"""[...document.querySelectorAll('{selector}')]
        .filter(it => it.checkVisibility()).map(it => it.innerText ?? it.textContent).join('|')""")


def plain(text):
    return re.sub("[*`]", "", text)


def click(browser, *selectors):
    for selector in selectors:
        browser.click(selector)
        browser.until(IS_IDLE, tries=1200)


def wait_for(browser, selector, text):
    browser.until(f"document.querySelector('{selector}').textContent.includes({text!r})")
    browser.until(IS_IDLE, tries=1200)


# The build of the WebAssembly module takes too long for a quick test.
@pytest.mark.parametrize(
    "origin", [pytest.param("served", marks=pytest.mark.quick), "static"], indirect=True
)
def test_lessons(browser, origin):
    for number, lesson in enumerate(LESSONS, 1):
        play_lesson(browser, lesson, f"{origin}-{number}")
        click(browser, "#lesson-next")
    wait_for(browser, "#notice", "Server 3 has been elected")


@pytest.mark.parametrize("origin", ["served", "static"], indirect=True)
def test_experiments(browser, origin):
    click(browser, '[href="#zab"]')
    choose_ensembles(browser, origin)
    leave_a_lesson(browser, origin)
    lose_a_write(browser, origin)


def play_lesson(browser, lesson, name):
    wait_for(browser, "#lesson-title", lesson["title"])
    assert visible(browser, "#lesson-text") == plain(lesson["introduction"])
    browser.screenshot(f"{name}-0", whole=False)
    for part, step in enumerate(lesson["step"], 1):
        assert not visible(browser, "#lesson-question, #verdict")
        if part == 1:
            click(browser, "#lesson-next")
        else:
            # A second click skips the animation.
            browser.value(
                "(it => [it.click(), it.click()])(document.getElementById('lesson-next'))"
            )
            browser.until(IS_IDLE, tries=1200)
        browser.screenshot(f"{name}-{part}", whole=False)
        assert visible(browser, "#lesson-text") == plain(step["text"])
        assert visible(browser, "#lesson-handler code") == step["handler"]
        assert not visible(browser, "#notice")
        assert not browser.value(LAYOUT_PROBLEMS)
    assert bool(visible(browser, "#verdict")) == ("challenge" in lesson)
    assert "Status" not in visible(browser, "#steps .arrow text")

    click(browser, "#lesson-handler button")
    assert f"fn {step['handler']}(" in visible(browser, "#source-text .selected")
    browser.screenshot(f"{name}-code", whole=False)
    click(browser, "#source button", "#lesson-question summary")
    assert plain(lesson["answer"]) in visible(browser, "#lesson-question")
    browser.screenshot(f"{name}-answer", whole=False)
    assert not browser.value(LAYOUT_PROBLEMS)


def choose_ensembles(browser, origin):
    wait_for(browser, "#notice", "Server 3 has been elected")
    assert "votes for 3, has 0/0" in visible(browser, "#steps .arrow text")
    for size in (1, 5):
        browser.value(f"ensemble.value = 'zab-{size}', ensemble.onchange()")
        wait_for(browser, "#notice", f"Server {size} has been elected")
        click(browser, "[data-demo=write]")
        assert visible(browser, ".server .committed").count("w1") == size
        browser.screenshot(f"{origin}-size-{size}", whole=False)
        assert not browser.value(LAYOUT_PROBLEMS)
    # A search of five servers is too large to finish, and `click` would wait for it.
    search = "document.getElementById('find-violation')"
    browser.value(f"{search}.click()")
    browser.until(f"{search}.textContent != 'Stop the search' || {search}.click()")
    assert re.search("stopped|incomplete", visible(browser, "#notice"))


def leave_a_lesson(browser, origin):
    lesson = LESSONS[1]
    click(browser, f'[href="#{lesson["name"]}"]')
    wait_for(browser, "#lesson-title", lesson["title"])
    browser.press("ArrowRight")
    click(browser, "[data-role=leading] [data-kind=c]")
    assert visible(browser, "#lesson-next") == "Return to the lesson"
    browser.screenshot(f"{origin}-detour", whole=False)
    click(browser, "#lesson-next")
    assert visible(browser, "#lesson-text") == plain(lesson["step"][0]["text"])
    click(browser, "#lesson-back")
    assert visible(browser, "#lesson-text") == plain(lesson["introduction"])


def lose_a_write(browser, origin):
    """Follow the hints of the last lesson, and then let the checker find a solution."""
    click(browser, '[href="#lose-a-write"]')
    wait_for(browser, "#lesson-title", "lose a write")
    write = "[data-role=leading] [data-kind=w]"
    drop = ".message:enabled[aria-label^=Propose] .drop"
    click(browser, "#lesson-hints summary", write, drop)
    browser.screenshot(f"{origin}-by-hand", whole=False)
    click(browser, drop, "[data-role=leading] [data-kind=c]", "#play")
    assert "the write is lost" in visible(browser, "#lesson-text")
    click(browser, "#restart", write, "#find-violation")
    assert "shortest path" in visible(browser, "#notice")
    assert "Leader completeness" in visible(browser, "#verdict")
    browser.screenshot(f"{origin}-search", whole=False)
