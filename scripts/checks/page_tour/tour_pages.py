"""Opens every page of a cluster in each look, and checks its layout and graphs."""

import time
from pathlib import Path

from browser import Browser
from process import ScriptError
from s3_endpoints import ACCESS_KEY, SECRET_KEY
from servers import get_json, say

LOOKS = {"light": (1280, 900, False), "dark": (1280, 900, True), "phone": (375, 740, False)}
# The limit leaves room for what servers in a temporary directory add: long paths, and notes on their shared disk.
MAX_PHONE_SCREENS = 4
GRAPHS = "document.querySelectorAll('#graphs figure:not([hidden])')"
# Keeps on each canvas the labels that it shows.
RECORD_LABELS = """
const context = CanvasRenderingContext2D.prototype, { clearRect, fillText } = context;
context.clearRect = function (...all) { this.canvas.labels = []; clearRect.apply(this, all); };
context.fillText = function (...all) { this.canvas.labels.push(all[0]); fillText.apply(this, all); };
"""
LABELS = f"return [...{GRAPHS}].map(figure => figure.querySelector('canvas').labels)"
DAY_MINUTES = 24 * 60


def require(condition: object, what: str) -> None:
    if not condition:
        raise ScriptError(f"violated: {what}")


def check_console(browser: Browser, what: str) -> None:
    """Since the last call, the browser has logged no error, and has loaded nothing from elsewhere."""
    errors, hosts = browser.hear()
    # The console asks when its key expires, and IAM does not know the root key.
    errors = [error for error in errors if "Action=ListAccessKeys" not in error]
    require(not errors, f"{what} has no script errors: {errors}")
    strangers = {host for host in hosts if host and not host.startswith("127.0.0.")}
    require(not strangers, f"{what} loads nothing from elsewhere: {strangers}")


def check_without_traffic(browser: Browser, master: str) -> None:
    browser.open(f"http://{master}/ui")
    browser.wait("a note instead of graphs", "return document.body.innerText.includes('No requests were recorded')")
    require(browser.run(f"return {GRAPHS}.length") == 0, "no graph is empty")


def check_axes(browser: Browser, master: str) -> None:
    browser.run(RECORD_LABELS)
    for span in ("day", "hour"):
        button = f"document.querySelector('[data-span={span}]')"
        browser.run(f"{button}.click()")
        browser.wait(f"the graphs of the last {span}", f"return {button}.ariaPressed === 'true'")
        samples = get_json(master, f"/ui/history.json?span={span}")["at"]
        minutes = (time.time() - samples[0]) / 60 if samples else 0
        for labels in browser.run(LABELS):
            require(len(set(labels)) == len(labels), f"no label is repeated: {labels}")
            times = [int(label[:2]) * 60 + int(label[3:]) for label in labels if ":" in label]
            covered = (times[-1] - times[0]) % DAY_MINUTES
            require(minutes / 4 <= covered <= minutes + 3, f"the axis fits {minutes:.0f} minutes: {labels}")


class Tour:
    def __init__(self, browser: Browser, look: str, pictures: Path | None) -> None:
        self.browser, self.look, self.pictures = browser, look, pictures
        browser.look(*LOOKS[look])

    def examine(self, name: str, is_whole: bool = True) -> None:
        if self.pictures:
            self.browser.screenshot(self.pictures / f"{name}-{self.look}.png", is_whole)
        fits = self.browser.run("return document.documentElement.scrollWidth <= innerWidth")
        require(fits, f"{name} fits the window in {self.look}")
        is_clipped = "return [...document.querySelectorAll('.scroll')].some(it => it.scrollWidth > it.clientWidth)"
        require(not self.browser.run(is_clipped), f"{name} shows its whole tables in {self.look}")
        check_console(self.browser, name)

    def cluster(self, master: str) -> None:
        self.browser.open(f"http://{master}/ui")
        self.browser.wait("six graphs", f"return {GRAPHS}.length === 6")
        self.examine("cluster")
        rows = self.browser.run("return document.querySelectorAll('#machines tbody tr').length")
        require(rows == 3, f"three machines have three rows, not {rows}")
        height = self.browser.run("return document.documentElement.scrollHeight")
        say(f"{self.look}: the cluster page is {height} pixels long")
        require(height <= MAX_PHONE_SCREENS * LOOKS["phone"][1], "the cluster page is short")
        check_axes(self.browser, master)
        self.browser.run("document.querySelector('[data-action=drain]').click()")
        self.examine("drain", is_whole=False)

    def machine_down(self, master: str) -> None:
        self.browser.open(f"http://{master}/ui")
        is_named = "return document.querySelector('#findings').innerText.includes('machine ')"
        self.browser.wait("the lost machine", is_named)
        self.examine("machine-down")
        self.browser.open(f"http://{master}/ui/servers")
        self.examine("machine-down-servers")

    def outage(self, master: str) -> None:
        for path in ("fids", "s3", "volumes", "collections", "events", "servers"):
            self.browser.open(f"http://{master}/ui/{path}")
            self.browser.wait(f"the outage on {path}", "return !document.querySelector('#outage').hidden")
        self.examine("outage-servers")
        self.browser.open(f"http://{master}/ui")
        self.examine("outage")

    def others(self, master: str, volume_server: str, fid: str) -> None:
        paths = {name: name for name in ("servers", "volumes", "collections", "events")}
        paths |= {"volume": f"volumes/{fid.split(',')[0]}", "files": "fids", "file": f"fids?fid={fid}"}
        for name, path in paths.items():
            self.browser.open(f"http://{master}/ui/{path}")
            self.examine(name)
        self.browser.open(f"http://{volume_server}/ui")
        self.browser.wait("graphs", f"return {GRAPHS}.length")
        self.examine("volume-server")

    def console(self, master: str) -> None:
        self.browser.open(f"http://{master}/ui/s3")
        self.browser.wait("the sign-in form", "return document.querySelector('#enter')?.checkVisibility()")
        self.examine("s3-sign-in")
        self.browser.type("#enter [name=access]", ACCESS_KEY)
        self.browser.type("#enter [name=secret]", SECRET_KEY + "\n")
        for name, text in (("s3-buckets", "invoices"), ("s3-folders", "batch-"), ("s3-objects", ".bin")):
            link = f"[...document.querySelectorAll('#rows a')].find(link => link.textContent.includes('{text}'))"
            self.browser.wait(name, f"return !!{link}")
            self.examine(name, is_whole=False)
            if name != "s3-objects":
                self.browser.run(f"{link}.click()")
        self.browser.run("sessionStorage.clear()")
