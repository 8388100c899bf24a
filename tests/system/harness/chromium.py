"""Controls headless Chromium: it opens pages, clicks, drags and types.

It uses the DevTools protocol over a pipe, so it needs no driver and opens no port.
"""

import base64
import fcntl
import json
import os
import shutil
import subprocess
import time
from pathlib import Path


class Browser:
    def __init__(self, profile, screenshots=None):
        self.screenshots = screenshots
        ours, its = os.pipe(), os.pipe()
        # The browser reads from file descriptor 3 and writes to 4.
        high = [fcntl.fcntl(fd, fcntl.F_DUPFD, 10) for fd in (ours[0], its[1])]

        def connect():
            os.dup2(high[0], 3)
            os.dup2(high[1], 4)

        program = shutil.which("chromium") or shutil.which("google-chrome") or "chromium"
        options = [
            "--headless",
            "--remote-debugging-pipe",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--hide-scrollbars",
            f"--user-data-dir={profile}",
        ]
        # Chromium does not start as root with its sandbox enabled.
        options += ["--no-sandbox"] if os.geteuid() == 0 else []
        self.process = subprocess.Popen(
            [program, *options, "about:blank"],
            preexec_fn=connect,
            pass_fds=(3, 4),
            stderr=subprocess.DEVNULL,
        )
        for fd in (*high, ours[0], its[1]):
            os.close(fd)
        self.write, self.read = os.fdopen(ours[1], "wb", buffering=0), os.fdopen(its[0], "rb")
        self.number, self.session, self.script_errors = 0, None, []
        targets = self.call("Target.getTargets")["targetInfos"]
        page = next(target for target in targets if target["type"] == "page")
        self.session = self.call("Target.attachToTarget", targetId=page["targetId"], flatten=True)[
            "sessionId"
        ]
        self.call("Page.enable")
        self.call("Runtime.enable")
        self.resize(1400, 1000)

    def close(self):
        self.process.terminate()
        self.process.wait()

    def call(self, method, **params):
        self.number += 1
        message = {"id": self.number, "method": method, "params": params}
        if self.session:
            message["sessionId"] = self.session
        self.write.write(json.dumps(message).encode() + b"\0")
        while True:
            response = self.receive()
            if response.get("id") == self.number:
                if "error" in response:
                    raise RuntimeError(f"{method}: {response['error']['message']}")
                return response["result"]
            if response.get("method") == "Runtime.exceptionThrown":
                details = response["params"]["exceptionDetails"]
                self.script_errors.append(
                    details.get("exception", {}).get("description") or details["text"]
                )

    def receive(self):
        message = bytearray()
        while (byte := self.read.read(1)) != b"\0":
            if not byte:
                raise RuntimeError("the browser has exited")
            message += byte
        return json.loads(message)

    def resize(self, width, height, phone=False):
        self.call(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=2 if phone else 1,
            mobile=phone,
        )

    def open(self, url):
        self.call("Page.navigate", url="about:blank")
        self.call("Page.navigate", url=url)

    def value(self, script):
        response = self.call(
            "Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True
        )
        if "exceptionDetails" in response:
            raise RuntimeError(response["exceptionDetails"]["exception"].get("description", script))
        return response["result"].get("value")

    def until(self, script, tries=400):
        """Wait until a script evaluates to true in the page."""
        for _ in range(tries):
            if self.value(f"Boolean({script})"):
                return
            time.sleep(0.1)
        raise RuntimeError(f"never true: {script}")

    def settle(self):
        """Wait until the page has shown the responses to its requests."""
        self.until("document.body?.ariaBusy != 'true'")

    def shows(self, what, script):
        """Wait until a script is true, and report what the page then shows."""
        self.until(script)
        print(f"  seen: {what}")

    def middle(self, selector):
        """Scroll an element into view and return the coordinates of its centre."""
        location = self.value(f"""(() => {{
            const element = document.querySelector({json.dumps(selector)})
            if (!element) return null
            element.scrollIntoView({{ block: 'nearest' }})
            const {{ left, top, width, height }} = element.getBoundingClientRect()
            return [left + width / 2, top + height / 2]
        }})()""")
        if not location:
            raise RuntimeError(f"nothing on the page is {selector}")
        return location

    def mouse(self, kind, location, buttons=1):
        x, y = location
        self.call(
            "Input.dispatchMouseEvent",
            type=kind,
            x=x,
            y=y,
            button="left",
            buttons=buttons,
            clickCount=1,
        )

    def click(self, selector):
        location = self.middle(selector)
        self.mouse("mousePressed", location)
        self.mouse("mouseReleased", location, 0)
        self.settle()

    def drag(self, selector, target):
        start, end = self.middle(selector), self.middle(target)
        self.mouse("mousePressed", start)
        for part in (0.3, 0.7, 1):
            self.mouse("mouseMoved", [a + (b - a) * part for a, b in zip(start, end)])
        self.mouse("mouseReleased", end, 0)
        self.settle()

    def press(self, key):
        text = {"text": key} if len(key) == 1 else {}
        self.call("Input.dispatchKeyEvent", type="keyDown", key=key, **text)
        self.call("Input.dispatchKeyEvent", type="keyUp", key=key)
        self.settle()

    def screenshot(self, name, whole=True):
        """Save a screenshot if --screenshots names a directory."""
        if not self.screenshots:
            return
        time.sleep(0.6)  # Wait for animations.
        response = self.call("Page.captureScreenshot", format="png", captureBeyondViewport=whole)
        os.makedirs(self.screenshots, exist_ok=True)
        Path(self.screenshots, f"{name}.png").write_bytes(base64.b64decode(response["data"]))
