"""Tests the explorer's controls on the counterexample of keep_own_history.

Usage: explorer.py URL
"""
import sys
import tempfile

from chromium import Browser


def at(step):
    return f"by('position').textContent.startsWith('step {step} of')"


def write(field, text):
    browser.click(field)
    for key in text:
        browser.press(key)


# The helper processes of Chromium may still write to the profile after it has exited.
with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
    browser = Browser(profile, width=390, height=600)
    shows = browser.shows
    try:
        browser.open(sys.argv[1])
        browser.until("document.querySelector('#properties li')")
        browser.value("by = id => document.getElementById(id)")
        browser.press("ArrowLeft")
        shows("the left arrow steps back without scrolling the page", f"{at(16)} && scrollY == 0")
        shows("the current step, marked beside its part of the diagram", "by('steps').querySelector('[aria-current]:has(.strip) .number').textContent == '16.'")
        shows("no next step without effect", "!by('next').querySelector('.dimmed') && by('next-count').textContent.includes('hidden')")
        assert browser.value("document.documentElement.scrollWidth <= 390"), "the page is wider than a phone"
        browser.value("by('baseline').value = 0")
        browser.click("#only-differences")
        shows("only the differences from the initial state", "/^(- s.*\\n\\+ s.*\\n){3}  sent/.test(by('state').textContent)")
        write("#filter-steps", "trunc")
        shows("the steps that match a word", "by('steps').children.length == 2")
        write("#filter-properties", "commit")
        shows("the properties that match a word", "by('properties').children.length == 1")
        browser.press("Escape")
        browser.press("ArrowLeft")
        shows("Escape leaves the field", at(15))
        browser.click("#slider")
        shows("the slider moves to the middle of the path", f"{at(8)} || {at(9)}")
        browser.value("history.back()")
        shows("the browser's back button undoes the move", at(15))
        browser.click("#next button")
        shows("a next step replaces the rest of the path", "by('position').textContent == 'step 16 of 16'")
        browser.press("Backspace")
        shows("Backspace removes the last step", "by('position').textContent == 'step 15 of 15'")
        assert not browser.script_errors, browser.script_errors
    finally:
        browser.close()
