"""Chromium without a window, driven over WebDriver (W3C). Standard library only."""
import base64
import json
import re
import shutil
import signal
import subprocess
import time
import urllib.error
import urllib.request

from .node import NotRun, until

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
#: Only this machine is reached, whatever a page or the browser itself asks for.
OPTIONS = ["--headless=new", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
           "--disable-background-networking", "--disable-component-update", "--disable-sync",
           "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"]


class Browser:
    """A window of 1280 by 900 pixels; `folder` takes the driver's log and the profile."""

    def __init__(self, folder):
        for program in ["chromium", "chromedriver"]:
            if shutil.which(program) is None:
                raise NotRun(f"{program} is not installed")
        self.log_file, self.session = folder / "chromedriver.log", None
        with open(self.log_file, "wb") as log:
            self.driver = subprocess.Popen(["chromedriver", "--port=0"], stdout=log, stderr=log,
                                           stdin=subprocess.DEVNULL, start_new_session=True)
        try:
            until(self._port, 30, "chromedriver's port", lambda: self.driver.poll() is None, 0.02)
            # Root has no sandbox.
            arguments = [*OPTIONS, "--no-sandbox", "--window-size=1280,900",
                         f"--user-data-dir={folder / 'profile'}"]
            wanted = {"browserName": "chrome", "goog:chromeOptions": {"args": arguments},
                      "goog:loggingPrefs": {"browser": "ALL", "performance": "ALL"}}
            answer = self._call("POST", "/session", {"capabilities": {"alwaysMatch": wanted}})
            self.session = answer["sessionId"]
            # What a new window loads by itself is of no interest.
            self.open("about:blank")
            self.log("performance")
        except BaseException:
            self.close()
            raise

    def _port(self):
        found = re.search(r"started successfully on port (\d+)", self.log_file.read_text())
        return int(found[1]) if found else None

    def _call(self, method, path, body=None):
        data = None if method == "GET" else json.dumps(body or {}).encode()
        asked = urllib.request.Request(f"http://127.0.0.1:{self._port()}{path}", data, method=method,
                                       headers={"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(asked, timeout=60) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{path}: {json.load(error)['value']['message']}") from None

    def call(self, method, path, body=None):
        return self._call(method, f"/session/{self.session}{path}", body)

    def open(self, url):
        self.call("POST", "/url", {"url": url})

    def run(self, script):
        """What a script of the test's own returns."""
        return self.call("POST", "/execute/sync", {"script": script, "args": []})

    def element(self, selector):
        """The first that a CSS selector finds; raises if there is none."""
        found = self.call("POST", "/element", {"using": "css selector", "value": selector})
        return f"/element/{found[ELEMENT]}"

    def on(self, selector, act):
        """What `act` gives for an element, anew if the page was loaded again meanwhile."""
        for left in reversed(range(50)):
            try:
                return act(self.element(selector))
            except RuntimeError as error:
                if not left or not re.search("stale element|no such element|not belong to the document", str(error)):
                    raise
                time.sleep(0.1)

    def click(self, selector):
        self.on(selector, lambda element: self.call("POST", element + "/click"))

    def follow(self, selector):
        """Clicks what leads to another page, and waits until that is there."""
        def leave(element):
            # Another document does not have it. Was this one loaded again before the click, that fails.
            self.run("window.isLeft = true")
            self.call("POST", element + "/click")

        self.on(selector, leave)
        until(lambda: self.run("return !window.isLeft && document.readyState == 'complete'"), 30,
              f"the page behind {selector}", pause=0.02)

    def fill(self, selector, text):
        def write(element):
            self.call("POST", element + "/clear")
            self.call("POST", element + "/value", {"text": text})

        self.on(selector, write)

    def text(self, selector="body"):
        return self.on(selector, lambda element: self.call("GET", element + "/text"))

    def log(self, kind):
        """What came since the last look: `browser` is the console, `performance` the network too."""
        return self.call("POST", "/se/log", {"type": kind})

    def devtools(self, command, **parameters):
        return self.call("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def width(self, pixels=None):
        """Makes the page as wide as on a phone, say; `None`: as wide as the window."""
        if pixels is None:
            return self.devtools("Emulation.clearDeviceMetricsOverride")
        return self.devtools("Emulation.setDeviceMetricsOverride", width=pixels, height=800,
                             deviceScaleFactor=1, mobile=False)

    def picture(self, path, scheme="light"):
        """Saves all of the page, as people see it who prefer this colour scheme."""
        prefers = [{"name": "prefers-color-scheme", "value": scheme}]
        self.devtools("Emulation.setEmulatedMedia", features=prefers)
        shot = self.devtools("Page.captureScreenshot", captureBeyondViewport=True)
        path.write_bytes(base64.b64decode(shot["data"]))

    def close(self):
        if self.session:
            self.call("DELETE", "")
        self.driver.send_signal(signal.SIGTERM)
        self.driver.wait(30)
