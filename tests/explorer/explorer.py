"""Uses the explorer as a person does, on the counterexample of keep_own_history: explorer.py ADDRESS"""
import sys
import tempfile

from chromium import Browser


def shows(what, script):
    browser.until(script, tries=300)
    print(f"  seen: {what}")


def at(step):
    return f"by('place').textContent.startsWith('step {step} of')"


def write(field, text):
    browser.click(field)
    for letter in text:
        browser.press(letter)


with tempfile.TemporaryDirectory() as profile:
    browser = Browser(profile, width=390, height=600)
    try:
        browser.open(sys.argv[1])
        browser.until("document.querySelector('#properties li')")
        browser.press("ArrowLeft")
        shows("a key that goes back, and on a phone the state stays on the screen", f"{at(16)} && scrollY == 0")
        browser.value("by('other').value = 0")
        browser.click("#fold")
        shows("only what differs from the first state", "/^(- s.*\\n\\+ s.*\\n){3}  sent/.test(by('state').textContent)")
        write("#find-step", "trunc")
        shows("the steps that fit a word", "by('steps').children.length == 2")
        write("#find-property", "commit")
        shows("the properties that fit a word", "by('properties').children.length == 1")
        browser.press("Escape")
        browser.press("ArrowLeft")
        shows("a key that leaves the field", at(15))
        browser.click("#slider")
        shows("the middle of the path, by the slider", f"{at(8)} || {at(9)}")
        assert not browser.complaints, browser.complaints
    finally:
        browser.close()
