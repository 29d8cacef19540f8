"""Takes every action of the admin pages in Chromium, in light and dark.

    scripts/check admin-pages [--flow actions|disks]... [--scheme light|dark]... [--pictures DIR]

The browser reaches a follower through a reverse proxy that replaces Host, and serves it under a path. It uses the admin
token in light, and the root key of a separate gateway in dark. A server is drained by keyboard, and forgotten. Without
a credential, from another origin, or without a confirmation, nothing may change. Names that contain HTML must stay
text, and each page must fit a phone and pass axe-core. Every tab must show a risk, and the page of a master that
was killed must say so.

The flow `disks` gives each server a file system of its own. It compares the free space on the page with theirs,
balances two of unequal size, and backs up beside the data and onto another one. Exit 1 on a violation.

Needs chromium, chromedriver, npm and iproute2, and root or user namespaces.
"""

import argparse
import contextlib
import json
import os
import re
import tempfile
import threading
import urllib.parse
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import admin_disks
from accessibility import ESCAPE, axe_source
from admin_operator import LIMIT_S, MARKUP, Operator, require

from browser import Browser
from cluster import Cluster
from dulse_process import Dulse
from entry import run_check
from isolation import isolate
from s3_endpoints import ACCESS_KEY, SECRET_KEY
from servers import get_json, request, say

TOKEN = "the-admin-token-of-this-check"
PROXY_PATH = "/storage/dulse"
OTHER_TABS = ("fids", "s3", "volumes", "collections", "events", "servers")
SHOWN_FIELDS = """
const fields = [...document.querySelectorAll('#action input:not([type=radio])')];
return fields.filter(field => field.checkVisibility()).map(field => field.name);
"""
FILTER = "return getComputedStyle(document.querySelector('main')).filter"
FORGERY = """
const [url, body, token] = arguments;
return Promise.allSettled([
  fetch(url, { method: 'POST', body, mode: 'no-cors', credentials: 'include' }),
  fetch(url, { method: 'POST', body, headers: { Authorization: `Bearer ${token}` } }),
]).then(results => results.map(result => result.status));
"""


@contextlib.contextmanager
def reverse_proxy(upstream: str) -> Iterator[str]:
    """Yields the URL under which it serves `upstream`. Its own page /blank has no content security policy."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, headers, body = 200, {"Content-Type": "text/html"}, b"<!doctype html>"
            path = self.path.removeprefix(PROXY_PATH)
            if path == self.path and path != "/favicon.ico":
                status = 404
            elif path != "/blank":
                sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                forwarded = {**dict(self.headers.items()), "Host": upstream}
                status, headers, body = request(upstream, self.command, path, sent, forwarded)
            self.send_response_only(status)
            for name, value in headers.items():
                self.send_header(name, value)
            # The browser may have left the page.
            with contextlib.suppress(ConnectionError):
                self.end_headers()
                self.wfile.write(body)

        def do_POST(self) -> None:
            self.do_GET()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}{PROXY_PATH}"
        finally:
            server.shutdown()


@contextlib.contextmanager
def running_cluster(directory: Path) -> Iterator[Cluster]:
    program, token_file = os.environ["DULSE"], directory / "token"
    token_file.write_text(TOKEN)
    cluster = Cluster(program, str(directory), masters=3, volume_servers=4)
    for master in cluster.masters:
        master.command += [f"--admin-token-file={token_file}", "--trusted-clients=owner"]
    for server in cluster.volume_servers:
        server.command.append(f"--rack={MARKUP}")
    gateway = Dulse(directory / "gateway", f"--master={cluster.masters[0].address}", role="s3")
    try:
        cluster.start()
        gateway.launch()
        cluster.wait_until(
            "every master lists all eight roles",
            lambda: all(len(get_json(it.address, "/cluster/health")["versions"]) == 8 for it in cluster.masters),
        )
        yield cluster
    finally:
        gateway.kill9()
        cluster.kill_all()


def plans(master: str) -> dict[str, str]:
    return {server["url"]: server["plan"] for server in get_json(master, "/cluster/health")["servers"]}


def store(master: str, server: str) -> tuple[str, bytes]:
    """Writes a file twice, which leaves garbage."""
    query = urllib.parse.urlencode({"collection": MARKUP, "dataNode": server})
    assigned, data = get_json(master, f"/dir/assign?{query}"), os.urandom(500_000)
    for version in (data[::-1], data):
        require(request(assigned["url"], "PUT", f"/{assigned['fid']}", version)[0] == 201, "an upload succeeds")
    return assigned["fid"], data


def refusals(operator: Operator, master: str, server: str) -> None:
    """Ends signed in."""
    operator.browser.open(f"{operator.origin}/blank")
    body = json.dumps({"step": "start", "action": {"do": "drain", "server": server}})
    results = operator.browser.run(FORGERY, f"http://{master}/ui/actions", body, TOKEN)
    require(results == ["fulfilled", "rejected"], "another origin can send only a request without credentials")

    operator.visit("/ui/servers")
    operator.press(f"Drain {server}")
    shown = operator.browser.run("return document.getElementById('action').innerText")
    require("A drain moves all data" in shown and "A vacuum" not in shown, "the dialog explains its action")
    require("dulse s3 env" in shown, "the dialog says where a key comes from")
    credentials = {"access": ACCESS_KEY, "secret": SECRET_KEY}
    if operator.scheme == "light":
        operator.browser.click("#action [value=token]")
        credentials = {"token": TOKEN}
    require(operator.browser.run(SHOWN_FIELDS) == list(credentials), "the dialog asks for one kind of credential")
    operator.submit()
    operator.expect("input")
    operator.submit(**{name: value if name == "access" else value + "x" for name, value in credentials.items()})
    operator.expect("refused", "wrong")
    operator.examine("the dialog")
    operator.picture("sign-in")
    operator.submit(**credentials)
    operator.expect("preview", "will move")
    operator.close()
    require(not any(plans(master).values()), "refused and cancelled actions change nothing")
    say(f"{operator.scheme}: nothing runs without a credential, from another origin, or unconfirmed")


def drain_by_keyboard(operator: Operator, server: str) -> None:
    keyboard, drain = operator.keyboard, f"Drain {server}"
    keyboard.activate("Skip to content")
    require(keyboard.focused() == "#main", "the tabs can be skipped")
    keyboard.activate(drain)
    operator.expect("preview", "will move")
    keyboard.press(ESCAPE)
    require(keyboard.focused() == drain, "closing the dialog returns the focus to its button")
    keyboard.activate(drain)
    operator.expect("preview", "will move")
    keyboard.activate("Confirm")
    operator.expect("done", "can be shut down")
    is_withdrawn = f"return !document.querySelector('button[title=\"{drain}\"]')"
    operator.browser.wait("a drained server offers no drain", is_withdrawn)
    keyboard.activate("Close")
    require(keyboard.focused(), "the focus outlasts its button")


def sort_by_keyboard(operator: Operator) -> None:
    operator.keyboard.activate("Size")
    operator.browser.wait("the new order", "return document.querySelector('[aria-sort]')?.textContent.includes('Size')")
    require(operator.keyboard.focused().startswith("Size"), "sorting keeps the focus")


def other_pages_under_path(operator: Operator, master: str, volume_server: str) -> None:
    """The browser logs an error for each request that leaves the proxy's path."""
    browser = operator.browser
    # Without a stored endpoint, the console of a master without S3 would ask the default port.
    session = [get_json(master, "/cluster/health")["gateways"][0]["address"], ACCESS_KEY, SECRET_KEY, ""]
    browser.run("sessionStorage.setItem(...arguments)", f"dulse{PROXY_PATH}", json.dumps(session))
    browser.open(f"{operator.origin}/ui/s3")
    browser.wait("the console lists buckets", "return document.body.innerText.includes('No buckets yet')")
    browser.open(f"{operator.origin}/ui/s3?next={PROXY_PATH}/ui/events")
    browser.wait("the console's script runs", "return document.querySelector('#enter').checkVisibility()")
    require("admin pages" in operator.text("#enter h1"), "the console returns to a page under the path")
    with reverse_proxy(volume_server) as url:
        browser.open(f"{url}/ui")
        browser.wait("the graphs' data", "return document.querySelector('#graphs canvas, #no-traffic:not([hidden])')")
        operator.examine("a volume server's page")
        browser.open(f"{operator.origin}/blank")


def server_actions(operator: Operator, cluster: Cluster, master: str) -> None:
    leaving, other = cluster.volume_servers[:2]
    drain_by_keyboard(operator, leaving.address)
    leaving.stop()
    operator.press(f"Forget {leaving.address}")
    operator.confirm("No volume will be lost", "no volumes were lost")
    cluster.wait_until("the server is forgotten", lambda: leaving.address not in plans(master))
    operator.visit("/ui")
    operator.press("Balance the volume servers")
    operator.expect("needless", "are balanced")
    operator.close()
    operator.visit("/ui/servers")
    operator.press(f"Maintenance of {other.address}")
    operator.expect("preview", "For 10 min")
    operator.submit(minutes="90")
    operator.expect("preview", "For 90 min")
    operator.double_click("#action-next")
    require(operator.browser.run("return document.getElementById('action').open"), "a double click keeps the dialog")
    operator.expect("done", "is in maintenance for 90 min")
    operator.close()
    operator.await_text("#servers", "in maintenance for another 89 min")
    operator.visit("/ui")
    operator.browser.wait("it is healthy", "return document.querySelector('#health .answer').textContent === 'healthy'")


def volume_actions(operator: Operator, volume: str) -> None:
    operator.visit("/ui/collections")
    operator.picture("collections")
    operator.visit("/ui/volumes")
    sort_by_keyboard(operator)
    filtered = "document.querySelector('#volumes h2 a').click(); return document.querySelector('[name=q]').value"
    require(operator.browser.run(filtered).startswith("state="), "a link to a state fills the filter")
    operator.press("Scrub all volumes")
    operator.confirm("will be read", "no errors")
    operator.visit(f"/ui/volumes/{volume}")
    operator.press(f"Vacuum volume {volume}")
    operator.confirm("will reclaim", "(2 replicas) compacted")
    operator.await_text("#numbers", "of garbage, 0 %")
    operator.press(f"Vacuum volume {volume}")
    operator.expect("needless", "No volume that can be compacted")
    require("Confirm" not in operator.text("#action"), "a vacuum with nothing to do offers no confirmation")
    operator.close()
    operator.press(f"Erasure-code volume {volume}")
    operator.submit(code=MARKUP)
    operator.expect("refused", MARKUP)
    operator.submit(code="2+1")
    operator.confirm("one parity shard", "erasure-coded as 2+1")
    operator.visit(f"/ui/volumes/{volume}")
    operator.picture("volume")
    operator.visit("/ui/events")


def deleted_volume(operator: Operator, master: str) -> None:
    volume = get_json(master, "/dir/assign?collection=deleted")["fid"].split(",")[0]
    operator.browser.open(f"{operator.origin}/ui/volumes/{volume}")
    request(master, "POST", "/col/delete?collection=deleted", b"", {"Authorization": f"Bearer {TOKEN}"})
    operator.await_text("h1", "Cannot show this volume")
    require(volume in operator.text("main") and "`" not in operator.text("main"), "that page names the volume")
    operator.examine("a deleted volume")


def events_on_every_master(operator: Operator, cluster: Cluster) -> None:
    for master in cluster.masters:
        operator.browser.open(f"http://{master.address}/ui/events")
        operator.await_text("main", "an administrator confirmed: maintenance")


def lost_master(operator: Operator, cluster: Cluster) -> None:
    """The page of volumes names no master, so it has to remember them."""
    lost, *others = cluster.masters
    for path in ("/ui", "/ui/volumes"):
        operator.browser.open(f"http://{lost.address}{path}")
        require(operator.browser.run(FILTER) == "none", f"{path} has its colours")
        lost.kill9()
        operator.await_text("#silence:not([hidden])", "No response since")
        require("grayscale" in operator.browser.run(FILTER), f"{path} is greyed out")
        links = operator.browser.run("return [...document.querySelectorAll('#silence a')].map(link => link.host)")
        require(sorted(links) == sorted(it.address for it in others), f"{path} links to the other masters: {links}")
        operator.examine(f"{path} without its master")
        operator.picture("lost-master")
        if path == "/ui":
            lost.start()
            operator.browser.wait("the colours return", f"{FILTER} === 'none'", LIMIT_S)
            cluster.wait_until_whole()
    operator.browser.click("#silence a")
    operator.await_text("#health", "Is my data safe?")
    say(f"{operator.scheme}: the page of a killed master was greyed out, and led to another")


def risk_on_every_tab(operator: Operator, cluster: Cluster) -> None:
    """The volume that was erasure-coded has a shard on each server, so none can be replaced."""
    absent = cluster.volume_servers[2]
    absent.kill9()
    for tab in OTHER_TABS:
        operator.browser.open(f"{operator.origin}/ui/{tab}")
        is_shown = "return document.querySelector('#outage:not([hidden])')?.textContent.includes('At risk')"
        operator.browser.wait(f"the risk on {tab}", is_shown, LIMIT_S)
    operator.examine("the warning")
    absent.start()
    operator.browser.wait("the warning ends", "return document.getElementById('outage').hidden", LIMIT_S)


def accepted_loss(operator: Operator, cluster: Cluster, master: str) -> None:
    """Forgetting the only replica needs a second confirmation."""
    lost = cluster.volume_servers[-1]
    get_json(master, f"/dir/assign?replication=000&dataNode={lost.address}")
    operator.visit("/ui")
    lost.kill9()
    is_announced = "return /at risk|unavailable/.test(document.getElementById('announcement').textContent)"
    operator.browser.wait("the new verdict is announced", is_announced, LIMIT_S)
    operator.visit("/ui/servers")
    operator.press(f"Forget {lost.address}")
    operator.expect("preview", "loses this data")
    operator.picture("loss")
    operator.submit()
    operator.expect("preview")
    operator.browser.click("#action [name=accept]")
    operator.confirm("loses this data", "lost volume")


def actions(scheme: str, pictures: Path | None) -> None:
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=os.environ.get("SCRATCH")))
        cluster = stack.enter_context(running_cluster(Path(directory)))
        leader = cluster.wait_for_leader()
        master = next(it.address for it in reversed(cluster.masters) if it is not leader)
        origin = stack.enter_context(reverse_proxy(master))
        operator = Operator(stack.enter_context(contextlib.closing(Browser())), origin, scheme, pictures)
        leaving, other = (server.address for server in cluster.volume_servers[:2])

        moved = store(master, leaving)
        refusals(operator, master, leaving)
        server_actions(operator, cluster, master)
        coded = store(master, other)
        volume_actions(operator, coded[0].split(",")[0])
        for fid, data in (moved, coded):
            holder = get_json(master, f"/dir/lookup?volumeId={fid}")["locations"][0]["url"]
            require(request(holder, "GET", f"/{fid}")[2] == data, f"{fid} is intact")
        deleted_volume(operator, master)
        other_pages_under_path(operator, master, other)
        risk_on_every_tab(operator, cluster)
        accepted_loss(operator, cluster, master)
        # The browser logs each refused request.
        refused = re.compile(r"/ui/(actions|volumes/\d+)[ ']")
        errors = [line for line in operator.browser.hear()[0] if not refused.search(line)]
        require(not errors, f"no script errors: {errors}")
        events_on_every_master(operator, cluster)
        lost_master(operator, cluster)


def main() -> None:
    flows = {"actions": actions, "disks": admin_disks.check}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--flow", action="append", choices=flows)
    parser.add_argument("--scheme", action="append", choices=["light", "dark"])
    parser.add_argument("--pictures", type=Path)
    options = parser.parse_args()
    if options.pictures:
        options.pictures.mkdir(parents=True, exist_ok=True)
    axe_source()
    isolate(Path(os.environ["SCRATCH"]))
    for flow in options.flow or flows:
        for scheme in options.scheme or ["light", "dark"]:
            flows[flow](scheme, options.pictures)


if __name__ == "__main__":
    run_check(main)
