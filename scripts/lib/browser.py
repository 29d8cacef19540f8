"""Chromium, driven by its own driver: both are packages of the distribution (chromium, chromium-driver)."""

import base64
import json
import shutil
import subprocess
import time
import urllib.request

from process import ScriptError
from servers import free_port

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"


class Browser:
    """One window. What it logs as an error is kept in `errors`."""

    def __init__(self, *flags):
        if not shutil.which("chromedriver"):
            raise ScriptError("there is no chromedriver: install the packages chromium and chromium-driver")
        port = free_port()
        self.driver = subprocess.Popen(
            ["chromedriver", f"--port={port}"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        self.url, self.errors = f"http://127.0.0.1:{port}", []
        options = {"args": ["--headless=new", "--no-sandbox", "--disable-dev-shm-usage", "--hide-scrollbars"]}
        # A check reaches only its own servers.
        options["args"] += ["--disable-background-networking", "--disable-component-update", "--disable-sync"]
        options["args"] += ["--disable-quic", "--no-first-run", *flags]
        wanted = {"goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "ALL", "performance": "ALL"}}
        deadline = time.monotonic() + 20
        while True:
            try:
                window = self._ask("POST", "/session", {"capabilities": {"alwaysMatch": wanted}})
                break
            except OSError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        self.url += "/session/" + window["sessionId"]

    def _ask(self, method, path, body=None):
        data = json.dumps(body).encode() if method == "POST" else None
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as error:
            raise ScriptError(f"{path}: {json.load(error)['value']['message'][:500]}") from error

    def open(self, url):
        self._ask("POST", "/url", {"url": url})

    def run(self, script, *arguments):
        """What a script returns; it may return a promise."""
        return self._ask("POST", "/execute/sync", {"script": script, "args": list(arguments)})

    def wait(self, what, script, limit_s=20):
        """Until a script returns something true: that, and how long it took."""
        began = time.monotonic()
        while not (found := self.run(script)):
            if time.monotonic() - began > limit_s:
                raise ScriptError(f"not within {limit_s} s: {what}\n{self.run('return document.body.innerText')[:3000]}")
            time.sleep(0.05)
        return found, time.monotonic() - began

    def element(self, selector):
        found = self._ask("POST", "/element", {"using": "css selector", "value": selector})
        return f"/element/{found[ELEMENT]}"

    def type(self, selector, text):
        """Types into a field, or names the files of one."""
        self._ask("POST", self.element(selector) + "/value", {"text": text})

    def click(self, selector):
        self._ask("POST", self.element(selector) + "/click", {})

    def _command(self, name, **parameters):
        return self._ask("POST", "/goog/cdp/execute", {"cmd": name, "params": parameters})

    def look(self, width=1280, height=900, is_dark=False):
        """The size of the window, and whether it is to be dark."""
        self._command("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        features = [{"name": "prefers-color-scheme", "value": "dark" if is_dark else "light"}]
        self._command("Emulation.setEmulatedMedia", features=features)

    def screenshot(self, path, is_whole=True):
        """All of the page, however long, or only what the window shows."""
        picture = self._command("Page.captureScreenshot", captureBeyondViewport=is_whole)
        with open(path, "wb") as file:
            file.write(base64.b64decode(picture["data"]))

    def hear(self):
        """Errors on the console and requests to other hosts since the last time."""
        lines = self._ask("POST", "/se/log", {"type": "browser"})
        errors = [line["message"] for line in lines if line["level"] == "SEVERE"]
        hosts = set()
        for line in self._ask("POST", "/se/log", {"type": "performance"}):
            message = json.loads(line["message"])["message"]
            if message["method"] == "Network.requestWillBeSent":
                url = message["params"]["request"]["url"]
                # The icons of Chromium's media controls have no host.
                if not url.startswith("data:"):
                    hosts.add(url.split("/")[2])
        return errors, hosts

    def close(self):
        try:
            self._ask("DELETE", "")
        finally:
            self.driver.terminate()
            self.driver.wait()
