"""Drives one tab of headless Chromium over its debugging pipe, using the DevTools protocol (NUL-terminated JSON messages)."""

import base64
import json
import os
import pathlib
import select
import shutil
import signal
import subprocess
import sys

from processes import HOST, PATIENCE_S

FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
         "--disable-sync", "--disable-extensions", "--disable-dev-shm-usage", "--no-proxy-server", "--hide-scrollbars",
         f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {HOST}", "--remote-debugging-pipe"]


class Browser:
    def __init__(self, directory, *flags):
        program = shutil.which("chromium") or sys.exit("chromium is not on PATH: ./dw setup full")
        if os.geteuid() == 0:
            flags = (*flags, "--no-sandbox")
        with open(f"{directory}/chromium.log", "w") as log:  # it reads from descriptor 3, and writes to 4
            self.process = subprocess.Popen(
                ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >&2', "sh", program, *FLAGS, *flags, f"--user-data-dir={directory}/profile"],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, start_new_session=True,
                env={**os.environ, "HOME": directory, "TMPDIR": directory})
        self.calls, self.unread, self.session = 0, b"", None
        self.requests, self.errors = [], []  # addresses that the tab asked for; exceptions, and what the policy forbade

    def __enter__(self):
        tab = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=tab, flatten=True)["sessionId"]
        for domain in "Network", "Runtime", "Log":
            self.call(f"{domain}.enable")
        return self

    def __exit__(self, *_):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def receive(self):
        while b"\0" not in self.unread:
            assert select.select([self.process.stdout], [], [], 2 * PATIENCE_S)[0], "Chromium does not answer"
            more = os.read(self.process.stdout.fileno(), 1 << 20)
            assert more, "Chromium has ended"
            self.unread += more
        message, self.unread = self.unread.split(b"\0", 1)
        return json.loads(message)

    def note(self, method, told):
        if method == "Network.requestWillBeSent":
            self.requests.append(told["request"]["url"])
        elif method == "Runtime.exceptionThrown":
            self.errors.append(told["exceptionDetails"])
        elif method == "Log.entryAdded" and told["entry"]["source"] != "network" and told["entry"]["level"] == "error":
            self.errors.append(told["entry"]["text"])

    def call(self, method, **params):
        self.calls += 1
        message = {"id": self.calls, "method": method, "params": params, **({"sessionId": self.session} if self.session else {})}
        self.process.stdin.write(json.dumps(message).encode() + b"\0")
        self.process.stdin.flush()
        while (answer := self.receive()).get("id") != self.calls:
            self.note(answer.get("method"), answer.get("params"))
        assert "error" not in answer, (method, answer)
        return answer["result"]

    def value(self, expression):
        answer = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in answer, (expression, answer)
        return answer["result"].get("value")

    def text(self, selector):
        """Of all that match, with single blanks."""
        found = self.value(f"[...document.querySelectorAll({json.dumps(selector)})].map(e => e.innerText).join(' ')")
        return " ".join(found.split())

    def screen(self, width, scheme="light"):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=640, deviceScaleFactor=1, mobile=width < 600)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path):
        size = self.call("Page.getLayoutMetrics")["cssContentSize"]
        picture = self.call("Page.captureScreenshot", captureBeyondViewport=True, clip={**size, "scale": 1})
        pathlib.Path(path).write_bytes(base64.b64decode(picture["data"]))
