"""Opens the status pages in Chromium: under traffic, through failures and a repair, and with 5,000 volumes.

    scripts/check pages [--only FLOW]... [--pictures DIR] [--minutes 2] [--look light|dark|phone]... [--dir DIR]

    night         a server fails under load, and its replicas are replaced; tables sort and filter
    files         two files are uploaded and one is previewed, for the manual's pictures
    many-volumes  the time to load the pages of 5,000 volumes on 100 simulated servers
    tour          three servers get light traffic for --minutes; then every page in each look, also during outages

Exit 1 if a request fails, or a page is wrong or too wide, clips a table, logs an error, hides an outage or loads
something from elsewhere, or a graph is empty, repeats a label or does not fit its samples.

With only `tour`, the servers listen on 127.0.0.11 to 127.0.0.13 of this machine, and it prints their addresses and S3
key, so that you can look around meanwhile. With --dir their data and graphs are kept, and a later run continues them.

Needs chromium and chromium-driver. The other flows also need iproute2, and root or user namespaces.
"""

import argparse
import contextlib
import json
import os
import subprocess
import sys
import threading
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from browser import Browser  # noqa: E402
from cluster import Cluster, Node  # noqa: E402
from costs import record_cost  # noqa: E402
from dulse_process import Dulse, FidServer  # noqa: E402
from entry import run_check  # noqa: E402
from isolation import isolate  # noqa: E402
from launcher import reserve_port, wait_until  # noqa: E402
from many_servers import ManyServers  # noqa: E402
from page_tour.page_tour import tour  # noqa: E402
from page_tour.tour_pages import LOOKS, check_console  # noqa: E402
from servers import ScriptError, get_json, request, say  # noqa: E402

DULSE = os.environ["DULSE"]
VERDICT = "return document.querySelector('#health .answer').textContent.toLowerCase()"
FLOWS = ("night", "files", "many-volumes", "tour")


class Pages:
    """A browser, and where its pictures go."""

    def __init__(self, pictures):
        self.browser, self.pictures = Browser(), pictures

    def picture(self, name):
        if self.pictures:
            self.browser.screenshot(os.path.join(self.pictures, f"{name}.png"), is_whole=False)

    def check(self, what):
        check_console(self.browser, what)
        say(f"{what}: no error, nothing from elsewhere")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=FLOWS)
    parser.add_argument("--pictures", type=Path)
    parser.add_argument("--minutes", type=float, default=2)
    parser.add_argument("--look", action="append", choices=LOOKS)
    parser.add_argument("--dir", type=Path)
    options = parser.parse_args()
    if options.minutes < 1:
        parser.error("--minutes must be at least 1, so that each graph has a line")
    for directory in filter(None, (options.pictures, options.dir)):
        directory.mkdir(parents=True, exist_ok=True)
    flows, scratch = set(options.only or FLOWS), Path(os.environ["SCRATCH"])
    pictures = options.pictures and options.pictures.resolve()
    if flows != {"tour"}:
        # The master probes the simulated servers, whose addresses may belong to something else on this machine.
        isolate(scratch)
        pages = Pages(pictures)
        with contextlib.closing(pages.browser), contextlib.chdir(scratch):
            if "night" in flows:
                a_night(pages)
            if "files" in flows:
                files(pages, scratch)
            if "many-volumes" in flows:
                many_volumes(pages, scratch)
    if "tour" in flows:
        with contextlib.chdir(options.dir or scratch):
            tour(options.minutes, options.look or list(LOOKS), pictures)


def a_night(pages):
    """A cluster under load loses a server."""
    browser = pages.browser
    cluster = Cluster(DULSE, "data", masters=1, volume_servers=4)
    cluster.masters[0].command += ["--default-replication=001", "--repair-delay=8s", "--volume-size-limit=64MB"]
    for server in cluster.volume_servers:
        # So slow that a look every two seconds sees it.
        server.command.append("--repair-rate=8MB")
        # So few that the load fills them within an hour, which one minute of growth shows.
        server.command[server.command.index("--max-volumes=100")] = "--max-volumes=20"
    gateway = Dulse(Path("data/gateway"), f"--master={cluster.peers}", role="s3")
    is_over = threading.Event()
    try:
        cluster.start()
        gateway.start()
        s3 = gateway.s3
        wait_until("the bucket exists", lambda: s3.call("PUT", "photos")[0] == 200)
        master = cluster.masters[0].address
        clients = [threading.Thread(target=use, args=(master, is_over), daemon=True) for _ in range(3)]
        clients.append(threading.Thread(target=use_s3, args=(s3, is_over), daemon=True))
        for client in clients:
            client.start()
        browser.look()
        browser.open(f"http://{master}/ui")
        browser.wait("it is healthy", f"{VERDICT} === 'healthy'")
        browser.wait("it says when it will be full", "return document.querySelector('#space').textContent.includes('Grew by')", limit_s=700)
        say(" ".join(browser.run("return document.querySelector('#space').innerText").split()))
        cluster.volume_servers[0].kill9()
        _, seconds = browser.wait("it says that it is at risk", f"{VERDICT} !== 'healthy'")
        say(f"{seconds:.1f} s after a server died the page says so")
        browser.wait("it says why", "return document.querySelector('#findings').textContent.includes('is unreachable')")
        record_cost("until the page shows a dead server, s", seconds, noise=1.5)
        _, seconds = browser.wait("copies are made", "return !!document.querySelector('#repairs')")
        pages.picture("at-risk")
        browser.look(375, 560)
        if not browser.run("return document.querySelector('#overview').getBoundingClientRect().bottom <= innerHeight"):
            raise ScriptError("during a repair, the four answers do not fit a phone's first screen")
        browser.look()
        whole = "return !document.querySelector('#under-replicated')"
        _, seconds = browser.wait("every volume has its copies again", whole, limit_s=120)
        say(f"{seconds:.1f} s later every volume has its copies again")
        dead = cluster.volume_servers[0].address
        subprocess.run([DULSE, "cluster", "forget", dead, "--yes", f"--master={master}"], check=True, stdout=subprocess.DEVNULL)
        browser.wait("it is healthy again", f"{VERDICT} === 'healthy'")
        pages.check("a night")
        tables(pages, master)
    finally:
        is_over.set()
        gateway.kill9()
        cluster.kill_all()


def use(master, is_over):
    """Stores files and reads them, some a moment later."""
    stored = []
    while not is_over.wait(0.03):
        try:
            status, _, answer = request(master, "POST", "/submit", os.urandom(60_000), {"Content-Type": "image/png"}, 5)
            if status == 201:
                stored.append(json.loads(answer)["fileUrl"])
            for url in stored[-4:]:
                address, path = url.split("/", 1)
                request(address, "GET", f"/{path}", timeout=5)
        except OSError:
            pass


def use_s3(s3, is_over):
    """Overwrites an object and reads it."""
    while not is_over.wait(0.1):
        try:
            s3.call("PUT", "photos/latest", os.urandom(60_000), timeout=5)
            for _ in range(3):
                s3.call("GET", "photos/latest", timeout=5)
        except OSError:
            pass


def tables(pages, master):
    """Volumes sorted and filtered without a new page."""
    browser = pages.browser
    browser.open(f"http://{master}/ui/volumes")
    # In one script, because a refresh replaces the link.
    browser.run("window.isOld = true; document.querySelector('thead th:nth-child(5) a').click()")
    sizes = "return [...document.querySelectorAll('td[data-is=Size]')].map(cell => cell.textContent)"
    browser.wait("sorted by size", "return document.querySelector('th:nth-child(5)').ariaSort === 'descending'")
    if not browser.run(sizes):
        raise ScriptError("no volumes are shown")
    browser.type("input[type=search]", "writable 1")
    browser.wait("filtered", "return location.search.includes('writable') && document.querySelectorAll('tbody tr').length < 30")
    if not browser.run("return window.isOld"):
        raise ScriptError("the page was loaded anew")
    # A page that stayed open would log errors once its master is killed.
    browser.open(f"http://{master}/ui/icon.svg")
    pages.check("tables")


def files(pages, directory):
    """Files are stored, read and previewed."""
    browser = pages.browser
    with FidServer(Path(directory, "one")) as server:
        file = os.path.join(directory, "a picture ü.png")
        with open(file, "wb") as made:
            made.write(b"\x89PNG" + os.urandom(300_000))
        browser.open(f"http://{server.master}/ui/fids")
        browser.type("#upload input", file)
        browser.wait("it is stored", "return document.querySelector('#uploaded a')")
        url = browser.run("return document.querySelector('#uploaded .file-url').href")
        same(request(server.volume, "GET", "/" + url.split("/", 3)[3])[2], file)
        browser.look(1280, 600)
        browser.type("#upload input", os.path.realpath(os.path.join(HERE, "../../docs/pictures/peers.svg")))
        browser.wait("two are stored", "return document.querySelectorAll('#uploaded li').length === 2")
        pages.picture("uploads")
        browser.click("#uploaded a")
        browser.wait("a preview", "return document.querySelector('#preview img')?.naturalWidth")
        pages.picture("file")
        browser.look()
        browser.open(f"http://{server.master}/ui/icon.svg")
        pages.check("files")


def same(data, path):
    with open(path, "rb") as file:
        if file.read() != data:
            raise ScriptError(f"what was stored is not {path}")


def many_volumes(pages, directory):
    """5,000 volumes on 100 servers."""
    browser = pages.browser
    port = reserve_port()
    master = Node("master", DULSE, os.path.join(directory, "many"), port, [])
    many = ManyServers(100, 50)
    try:
        master.start()
        wait_until("it leads", lambda: get_json(master.address, "/cluster/status")["IsLeader"])
        many.join(DULSE, master)
        wait_until("all are writable", lambda: get_json(master.address, "/ui/status.json")["capacity"]["writable_volumes"] == 5_000)
        for path in ("/ui", "/ui/volumes?sort=Size"):
            times = []
            for _ in range(5):
                browser.open(f"http://{master.address}{path}")
                times.append(browser.wait("its time", "const [at] = performance.getEntriesByType('navigation'); return at.loadEventEnd")[0])
            milliseconds = sorted(times)[2]
            say(f"5,000 volumes on 100 servers: {path} is there after {milliseconds:.0f} ms")
            record_cost(f"loading {path}, ms", milliseconds, noise=50)
        pages.check("5,000 volumes")
    finally:
        many.close()
        master.kill9()


if __name__ == "__main__":
    run_check(main)
