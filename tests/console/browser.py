"""A headless Chromium, told what to do over its DevTools protocol.

    with Browser() as browser:
        page = browser.open("http://127.0.0.1:8080/")
        page.click("Tree")
        page.wait("document.title.startsWith('✔')")

The protocol runs over two pipes, each message JSON with a zero byte behind it, so this needs no
driver and no library.  Keys and clicks are the browser's own events, as a user causes them.
"""

import base64
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time

NAMES = ("chromium", "chromium-browser", "google-chrome")
LIMIT_S = 20.0
POLL_S = 0.03
OPTIONS = (
    "--headless=new",
    "--no-sandbox",  # it refuses to run as root with one
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-quic",
    "--disable-sync",
    "--no-first-run",
    "--no-default-browser-check",
    "--hide-scrollbars",
)
START = """
import fcntl, os, sys
there, back = (fcntl.fcntl(int(each), fcntl.F_DUPFD, 10) for each in sys.argv[1:3])
os.dup2(there, 3)
os.dup2(back, 4)
os.execv(sys.argv[3], sys.argv[3:])
"""
"""The browser reads commands from descriptor 3, and answers on 4."""
KEYS = {
    "ArrowDown": 40,
    "ArrowUp": 38,
    "ArrowLeft": 37,
    "ArrowRight": 39,
    "Enter": 13,
    "Escape": 27,
    "Tab": 9,
}
FIND = """
((text, kind, focuses) => {
  const words = element => (element.getAttribute("aria-label") ||
    element.labels?.[0]?.innerText || element.innerText || "").trim();
  const all = [...document.querySelectorAll(kind)].filter(element => !element.closest("[inert]") &&
    (element.closest("dialog") || !document.querySelector("dialog[open]")));
  const seen = all.filter(element => element.getClientRects().length);
  const found = seen.find(element => words(element) === text) ||
    seen.find(element => words(element).includes(text));
  if (!found) return null;
  found.scrollIntoView({ block: "center" });
  if (focuses) found.focus();
  else window.aim = found;
  const box = found.getBoundingClientRect();
  return [box.x + Math.min(box.width / 2, 60), box.y + box.height / 2];
})
"""
GUARD = """
for (const type of ["mousedown", "click"]) addEventListener(type, event => {
  if (!window.aim) return;
  if (!aim.contains(event.target)) event.preventDefault(), event.stopImmediatePropagation();
  else if (type === "click") aim = null;
}, true);
"""
"""An element may move or be drawn again before the mouse gets there.  Such a click has no effect,
and leaves `aim` set."""


def find_browser():
    return next(filter(None, map(shutil.which, NAMES)), None)


class Browser:
    """One process; each `open` is a tab."""

    def __init__(self, *options):
        program = find_browser()
        assert program is not None, "there is no Chromium: apt-get install chromium"
        self._home = tempfile.mkdtemp(prefix="zkpy-browser-")
        there, self._out = os.pipe()
        self._in, back = os.pipe()
        self._process = subprocess.Popen(
            [sys.executable, "-c", START, str(there), str(back), program, *OPTIONS, *options]
            + [f"--user-data-dir={self._home}", "about:blank"],
            pass_fds=(there, back),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        os.close(there)
        os.close(back)
        self._received = b""
        self._number = 0
        self.messages = []
        """Errors of pages, and what their security policy has stopped."""

    def call(self, method, session="", **parameters):
        """Send one command, and return its result."""
        self._number += 1
        asked = {"id": self._number, "method": method, "params": parameters}
        if session:
            asked["sessionId"] = session
        os.write(self._out, json.dumps(asked).encode() + b"\0")
        while True:
            said = self._read()
            if said.get("id") == self._number:
                if "error" in said:
                    raise RuntimeError(f"{method}: {said['error']['message']}")
                result = said["result"]
                assert isinstance(result, dict)
                return result
            told = said.get("method") in ("Runtime.exceptionThrown", "Log.entryAdded")
            # A refused request is an answer like others, and shown on the page.
            if told and said["params"].get("entry", {}).get("source") != "network":
                self.messages.append(json.dumps(said["params"]))

    def _read(self):
        while b"\0" not in self._received:
            more = os.read(self._in, 1 << 20)
            if not more:
                raise RuntimeError("the browser has ended")
            self._received += more
        first, _, self._received = self._received.partition(b"\0")
        said = json.loads(first)
        assert isinstance(said, dict)
        return said

    def open(self, url, width=1280, height=800, dark=False):
        # A tab behind another one is not visible, and the console pauses there.
        target = self.call("Target.createTarget", url="about:blank", newWindow=True)["targetId"]
        session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        page = Page(self, session, target)
        page.call("Runtime.enable")
        page.call("Log.enable")
        page.call("Page.enable")
        page.call("Page.addScriptToEvaluateOnNewDocument", source=GUARD)
        page.resize(width, height)
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        page.call("Emulation.setEmulatedMedia", features=[scheme])
        page.call("Page.navigate", url=url)
        return page

    def close(self):
        with contextlib.suppress(RuntimeError, OSError):
            self.call("Browser.close")
        self._process.wait(LIMIT_S)
        os.close(self._out)
        os.close(self._in)
        shutil.rmtree(self._home, ignore_errors=True)

    def __enter__(self):
        return self

    def __exit__(self, *failure):
        self.close()


class Page:
    def __init__(self, browser, session, target):
        self.browser = browser
        self._session = session
        self._target = target

    def close(self):
        self.browser.call("Target.closeTarget", targetId=self._target)

    def call(self, method, **parameters):
        return self.browser.call(method, self._session, **parameters)

    def resize(self, width, height):
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.call("Emulation.setDeviceMetricsOverride", **size)

    def run(self, script):
        """The value of an expression in the page."""
        said = self.call(
            "Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True
        )
        if "exceptionDetails" in said:
            raise RuntimeError(said["exceptionDetails"]["exception"].get("description", script))
        return said["result"].get("value")

    @property
    def text(self):
        """What a user sees."""
        found = self.run("document.body.innerText")
        assert isinstance(found, str)
        return found

    def wait(self, script):
        """Wait until the expression has a true value, and return that."""
        deadline = time.monotonic() + LIMIT_S
        while True:
            with contextlib.suppress(RuntimeError):  # the page is being loaded
                if found := self.run(script):
                    return found
            if time.monotonic() > deadline:
                raise AssertionError(f"still not true: {script}\n\n{self.text}")
            time.sleep(POLL_S)

    def see(self, *texts):
        """Wait until the page shows these texts."""
        for text in texts:
            self.wait(f"document.body.innerText.includes({json.dumps(text)})")

    def click(self, text, kind="a, button, summary, input, textarea"):
        """Click the element with this text or label; `kind` is a selector."""
        deadline = time.monotonic() + LIMIT_S
        while time.monotonic() < deadline:
            x, y = self.wait(f"({FIND})({json.dumps(text)}, {json.dumps(kind)})")
            for step in ("mousePressed", "mouseReleased"):
                self.call(
                    "Input.dispatchMouseEvent", type=step, x=x, y=y, button="left", clickCount=1
                )
            if self.run("!window.aim"):
                return
        raise AssertionError(f"no click has reached {text!r}\n\n{self.text}")

    def enter(self, text):
        """Press Enter on the button with this text or label."""
        self.wait(f"({FIND})({json.dumps(text)}, 'button', true)")
        self.press("Enter")

    def go(self, address):
        """Follow a link within the page, and wait until the page has taken it."""
        self.run(
            "new Promise(taken => { addEventListener('hashchange', () => taken());"
            f"location.hash = {json.dumps(address)}; }})"
        )

    def type(self, text):
        self.call("Input.insertText", text=text)

    def press(self, key, modifiers=0):
        """`modifiers` is 2 for Ctrl."""
        code = KEYS.get(key) or ord(key.upper())
        text = {"Enter": "\r"}.get(key, key if len(key) == 1 and not modifiers else "")
        for kind in ("keyDown", "keyUp"):
            more = {"text": text} if text and kind == "keyDown" else {}
            self.call(
                "Input.dispatchKeyEvent",
                type=kind,
                key=key,
                windowsVirtualKeyCode=code,
                modifiers=modifiers,
                **more,
            )

    def shoot(self, file):
        """Save a picture of what is visible."""
        said = self.call("Page.captureScreenshot", format="png")
        file.write_bytes(base64.b64decode(said["data"]))
