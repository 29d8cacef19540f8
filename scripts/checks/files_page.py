"""Stores, finds, previews and deletes files on the Files page in Chromium, and reads the cluster page's answers.

    scripts/check files-page [--flow NAME]... [--look light|dark|phone]... [--pictures DIR]

    files       upload with progress, reload, find, preview, delete and undo; over TLS in dark
    one-origin  behind a proxy that gives master and volume server one origin, stored HTML and SVG never run
    proxy-path  with the pages under a path, and downloads at a location that refuses deletes
    other-site  a page of another origin shows a picture and then fetches it, and UTF-8 text is readable
    outage      the server is killed during an upload of 300 files, whose failures share one row and one retry
    answers     the four answers fit the first screen while the cluster is healthy, at risk and full

axe-core audits every view. Exit 1 on a violation. Needs chromium, chromedriver, npm and openssl.
"""

import argparse
import contextlib
import json
import os
import re
import struct
import tempfile
import threading
import zlib
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from accessibility import audit

from browser import Browser
from dulse_process import Dulse
from entry import run_check
from launcher import reserve_port, wait_until
from process import ScriptError
from s3_endpoints import Certificates
from servers import get_json, request, say

# What a small laptop and a small phone have left beside the browser's own bars.
LOOKS = {"light": (1280, 640, False), "dark": (1280, 640, True), "phone": (375, 560, False)}
HOSTILE_NAME = '<img src=x id=injected> "ü" 100%\'.txt'
SCRIPT = "localStorage.setItem('ran', location.href)"
ACTIVE = {
    "page.html": f'<p>stored</p><script>{SCRIPT}</script><img src="data:," onerror="{SCRIPT}">',
    "drawing.svg": f'<svg xmlns="http://www.w3.org/2000/svg" width="90" height="90" onload="{SCRIPT}">'
    f'<circle cx="45" cy="45" r="40" fill="teal"/><script>{SCRIPT}</script></svg>',
}
LISTED = """
const rows = [...document.querySelectorAll('#uploaded li:not([hidden])')];
return Object.fromEntries(rows.map(row => [row.firstChild.textContent, row.querySelector('.file-url')?.href]));
"""
NOTES = "Žluťoučký kůň, 文件"
MANY_FILES, CONTENT = 300, bytes(10_000)
SHOW_AND_FETCH = """
const picture = Object.assign(new Image(), {src: arguments[0]});
return picture.decode().then(async () => [
    (await fetch(picture.src)).headers.get('ETag'),
    (await fetch(picture.src, {headers: {Range: 'bytes=0-9'}})).headers.get('Content-Range'),
]);
"""
BELOW_FIRST_SCREEN = """
const isBelow = tile => tile.getBoundingClientRect().bottom > innerHeight || tile.scrollWidth > tile.clientWidth;
return ['health', 'stored', 'space', 'fleet'].filter(id => isBelow(document.getElementById(id)));
"""


def require(condition: object, what: str) -> None:
    if not condition:
        raise ScriptError(f"violated: {what}")


def gradient_png(width: int, height: int) -> bytes:
    def chunk(kind: bytes, data: bytes) -> bytes:
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    rows = (b"\0" + bytes((240 - 100 * y // height, 170 - 126 * y // height, 90)) * width for y in range(height))
    head = chunk(b"IHDR", struct.pack(">IIBBBBB", width, height, 8, 2, 0, 0, 0))
    return b"\x89PNG\r\n\x1a\n" + head + chunk(b"IDAT", zlib.compress(b"".join(rows))) + chunk(b"IEND", b"")


class Visitor:
    def __init__(self, browser: Browser, scratch: Path, pictures: Path | None) -> None:
        self.browser, self.scratch, self.pictures, self.look = browser, scratch, pictures, "light"

    def use(self, look: str) -> None:
        self.look = look
        self.browser.look(*LOOKS[look])

    def text(self, selector: str) -> str:
        return str(self.browser.run("return document.querySelector(arguments[0]).textContent", selector))

    def await_text(self, selector: str, *parts: str) -> None:
        for part in parts:
            script = f"return document.querySelector({selector!r})?.textContent.includes({part!r})"
            self.browser.wait(f"{selector} shows {part!r}", script, 60)

    def await_picture(self) -> None:
        self.browser.wait("an image is shown", "return document.querySelector('#preview img')?.naturalWidth")

    def examine(self, name: str, is_whole: bool = True) -> None:
        """What must hold for every view."""
        require(self.browser.run("return document.documentElement.scrollWidth <= innerWidth"), f"{name} fits")
        require(not self.browser.run("return document.getElementById('injected')"), f"no name is markup in {name}")
        require(not re.search(r"\d[KMGT]?B\b", self.text("main")), f"sizes have a space in {name}")
        audit(self.browser, f"{name} in {self.look}")
        if self.pictures:
            self.browser.screenshot(self.pictures / f"{name}-{self.look}.png", is_whole)

    def write(self, name: str, content: bytes) -> str:
        (self.scratch / name).write_bytes(content)
        return str(self.scratch / name)

    def drop(self, *paths: str) -> None:
        data = {"items": [], "files": paths, "dragOperationsMask": 1}
        for kind in ("dragEnter", "dragOver", "drop"):
            self.browser._command("Input.dispatchDragEvent", type=kind, x=100, y=100, data=data)

    def listed(self, count: int) -> dict[str, str]:
        """The URL of each file in the list, by its name."""
        script = f"return document.querySelectorAll('#uploaded li:not([hidden])').length === {count}"
        self.browser.wait(f"{count} files are listed", script)
        return dict(self.browser.run(LISTED))

    def find(self, origin: str, text: str, name: str) -> None:
        self.browser.open(f"{origin}/ui/fids")
        self.browser.type("#lookup input", text + "\n")
        self.await_text("h1", name)

    def delete(self, is_confirmed: bool = True) -> None:
        self.browser.wait("Delete is offered", "return !document.querySelector('#delete').hidden")
        self.act("#delete", is_confirmed)
        if is_confirmed:
            self.await_text("#file-status", "is deleted")

    def act(self, button: str, is_confirmed: bool = True) -> None:
        self.browser.click(button)
        self.browser.wait("a preview", "return document.getElementById('action').dataset.stage === 'preview'")
        self.browser.click("#action-next" if is_confirmed else "#action-close")

    def limit_uploads(self, bytes_per_s: int) -> None:
        conditions: dict[str, Any] = {"offline": False, "latency": 0, "downloadThroughput": -1}
        self.browser._command("Network.emulateNetworkConditions", uploadThroughput=bytes_per_s, **conditions)

    def leave(self, statuses: str = "404|503") -> None:
        """A page that stayed open would log errors once its server is killed."""
        self.browser.open("data:,")
        # Chromium logs every 4xx and 5xx response, and each script that the sandbox blocks.
        expected = re.compile(f"responded with a status of ({statuses})|frame is sandboxed")
        lines = self.browser._ask("POST", "/se/log", {"type": "browser"})
        errors = [line for line in lines if line["level"] == "SEVERE" and not expected.search(line["message"])]
        require(not errors, f"no script errors: {errors}")


def upload(visitor: Visitor, origin: str) -> dict[str, str]:
    browser = visitor.browser
    browser.open(f"{origin}/ui")
    browser.click("nav a[href$='/ui/fids']")
    browser.wait("the script runs", "return document.querySelector('#chosen')?.multiple")
    visitor.examine("empty")
    chosen = {
        "sunset.png": gradient_png(640, 400),
        HOSTILE_NAME: "<b id=injected>ü</b>\n".encode() * 9000,
        "empty": b"",
    }
    browser.type("#chosen", "\n".join(visitor.write(name, content) for name, content in chosen.items()))
    visitor.listed(3)

    visitor.limit_uploads(1 << 20)
    (visitor.scratch / "holidays").mkdir(exist_ok=True)
    too_large = visitor.write("disk.img", b"")
    os.truncate(too_large, 5 << 30)
    visitor.drop(visitor.write("scan.jpg", bytes(17 << 20)), too_large, str(visitor.scratch / "holidays"))
    browser.wait("progress is shown", "return document.querySelector('#transfers progress')?.value > 0")
    visitor.await_text("#transfers", "of 17 MB", "larger than 256 MB", "it is a folder")
    visitor.examine("uploading")
    visitor.limit_uploads(-1)
    return visitor.listed(4)


def files(visitor: Visitor, looks: list[str]) -> None:
    browser = visitor.browser
    browser._command("Security.setIgnoreCertificateErrors", ignore=True)
    for look in looks:
        visitor.use(look)
        tls = Certificates(visitor.scratch / "certificates") if look == "dark" else None
        with Dulse(visitor.scratch / f"files-{look}", tls=tls) as server:
            origin = f"{'https' if tls else 'http'}://{server.master}"
            urls = upload(visitor, origin)
            browser._ask("POST", "/refresh", {})
            require(visitor.listed(4) == urls, "a reload keeps the links")
            visitor.examine("list")
            browser.type("#lookup input", "SUN")
            require(list(visitor.listed(1)) == ["sunset.png"], "a name is found as it is typed")

            visitor.find(origin, "100%", HOSTILE_NAME)
            visitor.await_text("#preview", "<b id=injected>ü</b>", "the first 64 KB")
            require(len(visitor.text("#preview pre").encode()) <= 64 << 10, "a preview of text is bounded")
            visitor.examine("text")
            visitor.find(origin, "scan", "scan.jpg")
            visitor.await_text("#preview", "have no preview")

            # As in a browser that did not upload it.
            browser.open(f"{origin}/ui/fids?fid={urls['sunset.png']}")
            visitor.await_picture()
            visitor.await_text("#file", "image/png", "1 of 1 reachable", server.volume)
            visitor.examine("image")
            visitor.delete(is_confirmed=False)
            visitor.find(origin, urls["sunset.png"], "sunset.png")
            visitor.delete()
            visitor.examine("deleted")
            visitor.act("#undo")
            visitor.await_picture()
            visitor.delete()
            visitor.find(origin, urls["sunset.png"], ",")
            visitor.await_text("#problem", "no file has this fid")
            visitor.examine("missing")
            browser.click(".back a")
            require(not visitor.listed(4)["sunset.png"], "a deleted file keeps its row, without its URL")
            visitor.examine("undo")
            visitor.act("#uploaded [data-action]")
            visitor.await_text("#list-status", "is restored")
            require(visitor.listed(4) == urls, "Undo brings the URL back")
            visitor.leave()
        say(f"{look}: 4 files uploaded and 2 refused; reloaded, found, previewed, deleted and undeleted")


@contextlib.contextmanager
def one_origin(port: int, server: Dulse) -> Iterator[None]:
    """Passes fids to the volume server and the rest to the master. It serves /unguarded/NAME itself.

    Like the guide's nginx, it also serves downloads, and nothing else, at /files/FID. /pages/ is the master again.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if name := self.path.partition("/unguarded/")[2]:
                kind = "text/html" if name.endswith("html") else "image/svg+xml"
                status, headers, body = 200, {"Content-Type": kind}, ACTIVE[name].encode()
            elif self.path.startswith("/files/") and self.command != "GET":
                status, headers, body = 403, {}, b""
            else:
                path = re.sub("^/(files|pages)/", "/", self.path)
                upstream = server.volume if path[1:2].isdigit() else server.master
                sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                status, headers, body = request(upstream, self.command, path, sent, dict(self.headers.items()))
            self.send_response_only(status)
            for header, value in headers.items():
                self.send_header(header, value)
            # The browser may have left the page.
            with contextlib.suppress(ConnectionError):
                self.end_headers()
                self.wfile.write(body)

        def do_POST(self) -> None:
            self.do_GET()

        def do_DELETE(self) -> None:
            self.do_GET()

    with ThreadingHTTPServer(("127.0.0.1", port), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield
        finally:
            proxy.shutdown()


def active_content(visitor: Visitor, looks: list[str]) -> None:
    browser, port = visitor.browser, reserve_port()
    origin = f"http://127.0.0.1:{port}"
    visitor.use(looks[0])
    flags = f"--public-url={{host}}:{port}", "--trusted-clients=owner"
    with Dulse(visitor.scratch / "proxied", *flags) as server, one_origin(port, server):
        browser.open(f"{origin}/ui/fids")
        visitor.drop(*(visitor.write(name, content.encode()) for name, content in ACTIVE.items()))
        for name, url in visitor.listed(2).items():
            require(url.startswith(f"{origin}/"), "the file has the origin of the pages")
            browser.open(f"{origin}/unguarded/{name}")
            require(browser.run("return localStorage.ran"), f"{name} would run without dulse's headers")
            browser.run("localStorage.removeItem('ran')")
            # The second time, the browser revalidates its cached response.
            for target in (url, url, f"{url}?response-content-type=text/html"):
                browser.open(target)
                require(browser.run("return origin") == "null", f"{target} has no origin")
            visitor.find(origin, name, name)
            if name.endswith("svg"):
                visitor.await_picture()
            else:
                visitor.await_text("#preview pre", "<script>")
            visitor.examine(name.partition(".")[2])
            require(not browser.run("return localStorage.ran"), f"{name} never runs")
            visitor.delete()
        visitor.leave()
    say("on one origin, stored HTML and SVG ran neither in a preview nor at their URLs")


def proxy_path(visitor: Visitor, looks: list[str]) -> None:
    browser, port = visitor.browser, reserve_port()
    proxy = f"127.0.0.1:{port}"
    visitor.use(looks[0])
    flags = f"--public-url={proxy}/files", "--trusted-clients=owner"
    with Dulse(visitor.scratch / "under-path", *flags) as server, one_origin(port, server):
        browser.open(f"http://{proxy}/pages/ui/fids")
        visitor.await_text("#upload", f"http://{proxy}/pages/submit")
        visitor.drop(visitor.write("sunset.png", gradient_png(64, 40)))
        url = visitor.listed(1)["sunset.png"]
        require(url.startswith(f"http://{proxy}/files/"), f"{url} is at the proxy's location")
        browser.click(".file-name")
        visitor.await_picture()
        require(browser.run("return location.pathname") == "/pages/ui/fids", "the file's page is under the path")
        visitor.delete()
        require(request(proxy, "GET", url.removeprefix(f"http://{proxy}"))[0] == 404, "the file is deleted")
        visitor.leave("403|404")
    say("under a proxy's path, a file was uploaded, previewed and deleted")


def other_site(visitor: Visitor, _looks: list[str]) -> None:
    browser = visitor.browser
    with Dulse(visitor.scratch / "other-site") as server:

        def submit(content: bytes, content_type: str) -> str:
            # An old file stays fresh in the browser's cache.
            _, _, stored = request(server.master, "POST", "/submit?ts=1", content, {"Content-Type": content_type})
            return f"http://{json.loads(stored)['fileUrl']}"

        browser.open(submit(NOTES.encode(), "text/plain"))
        require(visitor.text("body") == NOTES, f"UTF-8 text is readable: {visitor.text('body')!r}")
        browser.open(f"http://{server.master}/cluster/status")
        etag, content_range = browser.run(SHOW_AND_FETCH, submit(gradient_png(64, 40), "image/png"))
        require(etag and content_range, f"a script reads the headers of a cached picture: {etag}, {content_range}")
        visitor.leave()
    say("another site fetched a picture that it had shown, and UTF-8 text was readable")


def outage(visitor: Visitor, looks: list[str]) -> None:
    browser = visitor.browser
    visitor.use(looks[0])
    with Dulse(visitor.scratch / "outage") as server:
        browser.open(f"http://{server.master}/ui/fids")
        # So that most files are still waiting when the server is killed.
        visitor.limit_uploads(20 * len(CONTENT))
        visitor.drop(*(visitor.write(f"{number:03}.bin", CONTENT) for number in range(MANY_FILES)))
        browser.wait("some files are stored", "return document.querySelector('#uploaded li')", 60)
        server.crash()
        visitor.limit_uploads(-1)
        browser.wait("the upload ends", "return !document.querySelector('#transfers progress')", 60)
        failed = MANY_FILES - len(browser.run(LISTED))
        rows = browser.run("return [...document.querySelectorAll('#transfers li')].map(row => row.textContent)")
        require(len(rows) == 1 and f"{failed} of {MANY_FILES} files" in rows[0], f"one row has the total: {rows[:3]}")
        require(visitor.text("#transfers button") == "Retry all", "one button retries all files")
        visitor.examine("outage")
        server.start()
        wait_until("uploads are possible", lambda: request(server.master, "GET", "/dir/assign")[0] == 200)
        # Chromium has logged each failure.
        browser.hear()
        browser.click("#transfers button")
        browser.wait("the retry ends", "return !document.querySelector('#transfers li')", 120)
        require(len(visitor.listed(MANY_FILES)) == MANY_FILES, "each file is listed once")
        visitor.leave()
    say(f"{failed} of {MANY_FILES} uploads failed in one row, and one retry stored them")


def read_answers(visitor: Visitor, looks: list[str], state: str, *expected: str) -> None:
    visitor.await_text("#overview", *expected)
    for look in looks:
        visitor.use(look)
        below = visitor.browser.run(BELOW_FIRST_SCREEN)
        visitor.examine(state, is_whole=False)
        require(not below, f"{state} in {look}: {below} fit the first screen")
    say(f"{state}: four answers without scrolling in {', '.join(looks)}")


def one_copy(visitor: Visitor, looks: list[str]) -> None:
    with Dulse(visitor.scratch / "alone") as server:
        stored = ("POST", "/submit", b"the only copy", {"Content-Type": "text/plain"})
        wait_until("a file is stored", lambda: request(server.master, *stored)[0] == 201)
        visitor.browser.open(f"http://{server.master}/ui")
        read_answers(visitor, looks, "one-copy", "one copy, no backup", "dulse backup create", "1 file")
        visitor.leave()


def answers(visitor: Visitor, looks: list[str]) -> None:
    first = Dulse(visitor.scratch / "first", "--default-replication=001", "--repair-delay=1h", "--s3-gc-grace=8s")
    others = [Dulse(visitor.scratch / f"other-{n}", f"--master={first.master}", role="volume") for n in range(2)]
    with first, others[0], others[1]:
        stored = ("POST", "/submit", bytes(200_000), {"Content-Type": "image/png"})
        for _ in range(12):
            wait_until("a file is stored", lambda: request(first.master, *stored)[0] == 201)
        for path, body in (("photos", b""), ("photos/a", b"a"), ("photos/b", b"b")):
            require(first.s3.call("PUT", path, body)[0] == 200, f"{path} is created")
        visitor.browser.open(f"http://{first.master}/ui")
        held = ("12 files", "2 objects in 1 bucket")
        read_answers(visitor, looks, "healthy", "healthy", "survives losing any one server", "3 volume servers", *held)
        volumes = {it["url"]: it["volumes"] for it in get_json(first.master, "/cluster/health")["servers"]}
        server = max(others, key=lambda other: volumes[other.volume])
        server.kill9()
        read_answers(visitor, looks, "at-risk", "at risk", "One more failure", "2 of 3 volume servers", *held)

        visitor.leave()
        for server in (first, *others):
            server.kill9()
            server.flags.append("--min-free-space=1000TB")
            server.start()
        visitor.browser.open(f"http://{first.master}/ui")
        read_answers(visitor, looks, "full", "readable, but full", "0 B left", "Uploads are refused", *held)
        visitor.browser.open(f"http://{first.master}/ui/fids")
        visitor.drop(visitor.write("late.txt", b"late"))
        visitor.await_text("#transfers", "Not uploaded", "Retry")
        visitor.examine("refused")
        visitor.leave()


def main() -> None:
    flows = {
        "files": files,
        "one-origin": active_content,
        "proxy-path": proxy_path,
        "other-site": other_site,
        "outage": outage,
        "one-copy": one_copy,
        "answers": answers,
    }
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--flow", action="append", choices=flows)
    parser.add_argument("--look", action="append", choices=LOOKS)
    parser.add_argument("--pictures", type=Path)
    options = parser.parse_args()
    if options.pictures:
        options.pictures.mkdir(parents=True, exist_ok=True)
    with (
        tempfile.TemporaryDirectory(dir=os.environ.get("SCRATCH")) as scratch,
        contextlib.closing(Browser()) as browser,
    ):
        visitor = Visitor(browser, Path(scratch).resolve(), options.pictures)
        for flow in dict.fromkeys(options.flow or flows):
            flows[flow](visitor, list(dict.fromkeys(options.look or LOOKS)))


if __name__ == "__main__":
    run_check(main)
