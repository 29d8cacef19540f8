"""Checks in Chromium, and behind nginx, that no page deletes or replaces a file, or reads the console's key.

    scripts/check browser-trust

Exit 1 on a violation. Needs chromium, chromedriver and nginx.
"""

import contextlib
import json
import os
import secrets
import tempfile
from pathlib import Path

from browser import Browser
from dulse_process import Dulse
from entry import run_check
from launcher import reserve_port
from process import ScriptError
from s3_endpoints import Endpoint, responds
from servers import request, say

CONTENT = b"the only copy"
# A page that is not dulse's, and the routes of a careless proxy, which adds no header.
NGINX = """
daemon off; master_process off; user root; pid nginx.pid; error_log stderr;
events {{}}
http {{
    access_log off;
    client_body_temp_path body; proxy_temp_path proxy;
    fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
    server {{
        listen 127.0.0.1:{port};
        location = /site {{ default_type text/html; return 200 "<p>another site"; }}
        location /files/ {{ proxy_pass http://{server.volume}/; }}
        location /listed/ {{ proxy_pass http://{server.master}/; proxy_set_header X-Forwarded-For $remote_addr; }}
        location /ui {{ proxy_pass http://{server.master}; }}
        location / {{ proxy_pass http://{server.s3.address}; proxy_set_header Host $http_host; }}
    }}
}}
"""
ATTACK = """
const [link, master] = arguments, form = new FormData();
form.append('file', new Blob(['replaced']), 'a.txt');
return Promise.allSettled([
    fetch(link, {method: 'DELETE'}),
    fetch(link, {method: 'PUT', body: 'replaced'}),
    fetch(link, {method: 'POST', body: form, mode: 'no-cors', referrerPolicy: 'no-referrer'}),
    fetch(`${master}/col/delete?collection=uploads`, {method: 'HEAD', mode: 'no-cors'}),
    fetch(`${master}/ui/actions`, {method: 'POST', mode: 'no-cors', body: JSON.stringify(
        {step: 'start', action: {do: 'delete', fid: link.split('/').pop()}})}),
]).then(() => true);
"""


class Proxy(Endpoint):
    def __init__(self, directory: Path, server: Dulse) -> None:
        super().__init__(directory, reserve_port(), None)
        directory.mkdir()
        (directory / "nginx.conf").write_text(NGINX.format(port=self.s3_port, server=server))
        self.command = ["nginx", "-e", "stderr", "-p", directory, "-c", "nginx.conf"]

    def is_ready(self) -> object:
        return responds(f"{self.url}/site")


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise ScriptError(f"{what}: expected {expected!r}, found {found!r}")


def upload(server: Dulse) -> str:
    _, _, stored = request(server.master, "POST", "/submit?collection=uploads", CONTENT, {"Content-Type": "text/plain"})
    return str(json.loads(stored)["fid"])


def read(server: Dulse, fid: str) -> tuple[int, bytes]:
    status, _, body = request(server.volume, "GET", f"/{fid}")
    return status, body


def other_site(browser: Browser, server: Dulse, proxy: Proxy) -> None:
    browser.open(f"{proxy.url}/site")
    for location in (f"http://{server.volume}", f"{proxy.url}/files"):
        fid = upload(server)
        browser.run(ATTACK, f"{location}/{fid}", f"http://{server.master}")
        expect(f"the file, after a page's requests to {location}", read(server, fid), (200, CONTENT))
    say("another site's page neither deletes nor replaces a file, directly or through nginx")


def press_delete(browser: Browser, pages: str, fid: str) -> str:
    """Returns the stage that the dialog reaches."""
    browser.open(f"{pages}/ui/fids?fid={fid}")
    browser.wait("Delete is offered", "return !document.querySelector('#delete').hidden")
    browser.click("#delete")
    return await_stage(browser)


def await_stage(browser: Browser) -> str:
    settled = "const { stage } = document.getElementById('action').dataset; return stage !== 'waiting' && stage"
    return str(browser.wait("the dialog waits for the user", settled)[0])


def confirm_delete(browser: Browser, server: Dulse, fid: str) -> None:
    expect("the file before the confirmation", read(server, fid), (200, CONTENT))
    browser.click("#action-next")
    browser.wait("it is deleted", "return document.querySelector('#file-status').textContent.includes('deleted')")
    expect("the status of the deleted file", read(server, fid)[0], 404)


def files_page(browser: Browser, server: Dulse, proxy: Proxy, token: str) -> None:
    fid = upload(server)
    expect("the owner's first step", press_delete(browser, f"http://{server.master}", fid), "preview")
    confirm_delete(browser, server, fid)
    say("the owner deletes on the Files page without signing in")

    fid = upload(server)
    expect("the first step behind nginx", press_delete(browser, f"{proxy.url}/listed", fid), "input")
    browser.click("#action [name=method][value=token]")
    browser.type("#action [name=token]", token)
    browser.click("#action-next")
    browser.wait("the preview", "return document.getElementById('action').dataset.stage === 'preview'")
    confirm_delete(browser, server, fid)
    say("behind nginx, the Files page deletes only after a sign-in")


def console(browser: Browser, server: Dulse, proxy: Proxy) -> None:
    browser.open(f"{proxy.url}/ui/s3")
    browser.wait("the form is shown", "return !document.querySelector('#enter').hidden")
    for name, value in zip(("address", "access", "secret"), (proxy.url, *server.key), strict=True):
        browser.run(f"document.querySelector('#enter [name={name}]').value = ''")
        browser.type(f"#enter [name={name}]", value)
    browser.click("#enter button.primary")
    browser.wait("the sign-in is refused", "return document.body.innerText.includes('another host name or port')")
    expect("whether the tab has the key", server.key[1] in browser.run("return JSON.stringify(sessionStorage)"), False)
    say("the console refuses an endpoint of its own origin")


def main() -> None:
    with tempfile.TemporaryDirectory(dir=os.environ.get("SCRATCH")) as name:
        scratch, token = Path(name).resolve(), secrets.token_hex(20)
        (scratch / "admin.token").touch(0o600)
        (scratch / "admin.token").write_text(token)
        flags = f"--admin-token-file={scratch / 'admin.token'}", "--trusted-clients=owner"
        with (
            Dulse(scratch / "server", *flags) as server,
            Proxy(scratch / "nginx", server) as proxy,
            contextlib.closing(Browser()) as browser,
        ):
            other_site(browser, server, proxy)
            files_page(browser, server, proxy, token)
            console(browser, server, proxy)


if __name__ == "__main__":
    run_check(main)
