"""Follows a server's failure and repair on the status pages, in Chromium.

    scripts/check pages [--pictures docs/pictures] [--dir DIR] [--only night|files|many-volumes]...

Tables sort and filter, and files are stored and read, also in dark mode, on a phone, and with 5,000 volumes. Exit 1 if
something is wrong, is loaded from elsewhere, or is an error on the console. --pictures says where screenshots go.
Needs chromium, chromium-driver and iproute2, and root or user namespaces.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from browser import Browser  # noqa: E402
from cluster import Cluster, Node  # noqa: E402
from costs import record_cost  # noqa: E402
from dulse_process import Dulse, FidServer  # noqa: E402
from isolation import isolate  # noqa: E402
from many_servers import ManyServers  # noqa: E402
from servers import ScriptError, free_port, get_json, request, say  # noqa: E402

DULSE = os.environ["DULSE"]
VERDICT = "return document.querySelector('#health .answer').textContent.toLowerCase()"
FITS = "return document.documentElement.scrollWidth <= innerWidth"


class Pages:
    """A browser, and where its pictures go."""

    def __init__(self, pictures):
        self.browser, self.pictures = Browser(), pictures

    def picture(self, name):
        if self.pictures:
            os.makedirs(self.pictures, exist_ok=True)
            self.browser.screenshot(os.path.join(self.pictures, f"{name}.png"), is_whole=False)

    def check(self, what):
        """Nothing went wrong so far, and nothing came from elsewhere."""
        errors, hosts = self.browser.hear()
        # The console asks when its key expires, and IAM does not know every key.
        errors = [error for error in errors if "Action=ListAccessKeys" not in error]
        strangers = {host for host in hosts if host and not host.startswith("127.0.0.1:")}
        if errors or strangers:
            raise ScriptError(f"{what}: errors {errors}, other hosts {strangers}")
        say(f"{what}: no error, nothing from elsewhere")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pictures")
    parser.add_argument("--dir", default=os.environ.get("SCRATCH"))
    parser.add_argument("--only", action="append", choices=["night", "files", "many-volumes"])
    options = parser.parse_args()
    directory = os.path.abspath(tempfile.mkdtemp(prefix="pages-", dir=options.dir))
    # The master probes the simulated servers, whose addresses may belong to something else on this machine.
    isolate(Path(directory))
    pages = Pages(options.pictures and os.path.abspath(options.pictures))
    os.chdir(directory)
    try:
        if not options.only or "night" in options.only:
            a_night(pages)
        if not options.only or "files" in options.only:
            files(pages, directory)
        if not options.only or "many-volumes" in options.only:
            many_volumes(pages, directory)
    finally:
        pages.browser.close()
        shutil.rmtree(directory, ignore_errors=True)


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
        wait_for(lambda: s3.call("PUT", "photos")[0] == 200)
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
    """Volumes sorted and filtered without a new page; dark, and on a telephone."""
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
    for width, is_dark in ((1280, True), (380, False)):
        browser.look(width, 800, is_dark)
        for path in ("/ui", "/ui/volumes", "/ui/events"):
            browser.open(f"http://{master}{path}")
            if not browser.run(FITS):
                raise ScriptError(f"{path} is wider than {width} px")
    browser.look()
    # A page that stayed open would log errors once its master is killed.
    browser.open(f"http://{master}/ui/icon.svg")
    pages.check("tables")


def files(pages, directory):
    """A bucket is made, a file is stored, read, and deleted; another one without a key."""
    browser = pages.browser
    server = FidServer(Path(directory, "one"))
    try:
        server.start()
        file = os.path.join(directory, "a picture ü.png")
        shutil.copy(os.path.join(HERE, "../../shared/pages/icon.svg"), os.path.join(directory, "icon.svg"))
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
        keys = [DULSE, "s3", "key", "list", "--json", f"--master={server.master}"]
        key = json.loads(subprocess.run(keys, capture_output=True, check=True).stdout.splitlines()[0])
        browser.open(f"http://{server.master}/ui/files")
        browser.type("[name=access]", key["access_key"])
        browser.type("[name=secret]", key["secret_key"])
        browser.click("#enter button")
        browser.wait("the buckets", "return !document.querySelector('#files').hidden")
        browser.type("#make input", "holidays")
        browser.click("#make button")
        browser.wait("a bucket", "return document.querySelector('#rows a')")
        browser.click("#rows a")
        browser.type("#chosen", f"{file}\n{directory}/icon.svg")
        browser.wait("two files", "return document.querySelectorAll('#rows a').length === 2")
        browser.run("navigator.clipboard.writeText = async text => { window.copied = text; }")
        browser.click("#rows input")
        browser.click(".selection [name=links]")
        browser.wait("the lifetime is asked for", "return document.querySelector('#sharing')")
        browser.click("#sharing .primary")
        browser.click("#sharing header button")
        link, _ = browser.wait("a link", "return window.copied")
        same(request(f"127.0.0.1:{server.s3_port}", "GET", "/" + link.split("/", 3)[3])[2], file)
        browser.run("window.confirm = () => true")
        browser.click(".selection .danger")
        browser.wait("one file", "return document.querySelectorAll('#rows a').length === 1")
        # Names that XML cannot have, in a folder that is deleted with all that is in it.
        put = "return fetch(link('PUT', arguments[0]), { method: 'PUT' }).then(answer => answer.status)"
        for name in ("one", "t\x01wo ü+%"):
            if browser.run(put, f"holidays/folder/{name}") != 200:
                raise ScriptError(f"{name!r} is not stored")
        browser.run("location.reload()")
        browser.wait("the same place without a key", "return document.querySelector('#rows a')?.textContent === 'folder/'")
        browser.run("window.confirm = () => true")
        browser.click("#rows input")
        browser.click(".selection .danger")
        browser.wait("one file again", "return document.querySelectorAll('#rows a').length === 1")
        pages.check("files")
    finally:
        server.kill9()


def same(data, path):
    with open(path, "rb") as file:
        if file.read() != data:
            raise ScriptError(f"what was stored is not {path}")


def many_volumes(pages, directory):
    """5,000 volumes on 100 servers."""
    browser = pages.browser
    port = free_port()
    master = Node("master", DULSE, os.path.join(directory, "many"), port, [])
    many = ManyServers(100, 50)
    try:
        master.start()
        wait_for(lambda: get_json(master.address, "/cluster/status")["IsLeader"])
        many.join(DULSE, master)
        wait_for(lambda: get_json(master.address, "/ui/status.json")["capacity"]["writable_volumes"] == 5_000)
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


def wait_for(probe, limit_s=60):
    deadline = time.monotonic() + limit_s
    while time.monotonic() < deadline:
        try:
            if probe():
                return
        except (OSError, ScriptError):
            pass
        time.sleep(0.05)
    raise ScriptError("the master did not come up")


main()
