"""Chromium without a window, steered through its DevTools protocol on a pipe."""

import base64
import json
import os
import select
import subprocess
import time

from harness import HANG_LIMIT_SECS

# Without the sandbox, which root cannot have. Chromium reads commands from descriptor 3, and answers on 4.
COMMAND = (
    "exec chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --hide-scrollbars --no-first-run --disable-lcd-text"
    ' --disable-background-networking --remote-debugging-pipe --user-data-dir="$0" 3<&0 4>&1 </dev/null >&2'
)


class Browser:
    """One tab."""

    def __init__(self, stage):
        command = ["sh", "-c", COMMAND, stage.folder / "profile"]
        self.process = stage.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        stage.callback(self.process.terminate)
        self.unread = b""
        self.events = []
        self.session = {}

        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        self.call("Page.enable")

    def receive(self):
        """The deadline is that of the last call, since a page that loads itself again is never silent for long."""
        while b"\0" not in self.unread:
            secs_left = self.deadline - time.monotonic()
            assert secs_left > 0 and select.select([self.process.stdout], [], [], secs_left)[0], "the browser hangs"

            received = os.read(self.process.stdout.fileno(), 1 << 20)
            assert received, "the browser has exited"
            self.unread += received

        message, self.unread = self.unread.split(b"\0", 1)
        return json.loads(message)

    def call(self, method, **parameters):
        self.deadline = time.monotonic() + HANG_LIMIT_SECS
        self.process.stdin.write(json.dumps({"id": 1, "method": method, "params": parameters, **self.session}).encode() + b"\0")
        self.process.stdin.flush()

        while "id" not in (message := self.receive()):
            self.events.append(message["method"])
        assert "error" not in message, message
        return message["result"]

    def evaluate(self, expression):
        """The page's policy does not apply to such a script."""
        answer = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        assert "exceptionDetails" not in answer, answer
        return answer["result"].get("value")

    def load(self, method, **parameters):
        """Makes a call that leads to another page, and waits for that page."""
        self.events.clear()
        self.call(method, **parameters)
        while "Page.loadEventFired" not in self.events:
            self.events.append(self.receive()["method"])

    def open(self, url):
        self.load("Page.navigate", url=url)

    def click(self, label):
        """Clicks the first link or button with this text."""
        element = f"[...document.querySelectorAll('a[href], button')].find(it => it.textContent == {json.dumps(label)})"
        assert self.evaluate(f"Boolean({element})"), f"no {label!r} in {self.texts('a')}"
        self.load("Runtime.evaluate", expression=f"{element}.click()")

    def texts(self, selector):
        return self.evaluate(f"[...document.querySelectorAll({json.dumps(selector)})].map(it => it.textContent)")

    def emulate(self, width, scheme):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=600, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path, height=None):
        """Of the whole page, or of its top."""
        size = self.call("Page.getLayoutMetrics")["cssContentSize"]
        clip = size | {"height": height or size["height"], "scale": 1}
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)["data"]))
