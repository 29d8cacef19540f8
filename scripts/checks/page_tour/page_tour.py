"""Runs three servers under light traffic, then opens every page in Chromium: light, dark and at a phone's width.
At the end it stops one server and then another, and opens the pages again.

    scripts/check page-tour [--minutes 60] [--pictures DIR] [--dir DIR] [--look light|dark|phone]...

It prints the cluster's addresses and S3 key, so that you can look around meanwhile. The servers listen on 127.0.0.11
to 127.0.0.13, get 2 to 9 requests per second, and are backed up at the start. With --dir their data and graphs are
kept, and a later run continues them, for example with another build.

Exit 1 if a request fails, a page is too wide, clips a table, logs an error or hides an outage, the cluster page is too
long, or a graph is empty, repeats a label or does not fit its samples.

Needs chromium and chromedriver.
"""

import argparse
import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tour_pages import LOOKS, Tour, check_without_traffic, require
from tour_traffic import Traffic

from browser import Browser
from dulse_process import Dulse, new_secret
from entry import positive, run_check
from launcher import wait_until
from s3_endpoints import ACCESS_KEY, SECRET_KEY
from servers import get_json, say

HOSTS = ("127.0.0.11", "127.0.0.12", "127.0.0.13")
# Fixed, so that a later run finds its peers, and not the defaults, which a development server may have.
MASTER_PORT, VOLUME_PORT, S3_PORT = 9433, 8180, 8433
SECRET = Path("cluster.secret")


@contextlib.contextmanager
def running_cluster() -> Iterator[list[Dulse]]:
    """In the current directory."""
    if not SECRET.exists():
        new_secret(SECRET)
    peers = ",".join(f"{host}:{MASTER_PORT}" for host in HOSTS)
    settings = {"DULSE_CLUSTER_SECRET_FILE": str(SECRET)}
    servers = [
        Dulse(Path(f"server-{number}"), f"--peers={peers}", ip=host, settings=settings)
        for number, host in enumerate(HOSTS, 1)
    ]
    with contextlib.ExitStack() as stack:
        for server in reversed(servers):
            server.master_port, server.volume_port, server.s3_port = MASTER_PORT, VOLUME_PORT, S3_PORT
            stack.callback(server.stop)
            server.launch()
        for server in servers:
            server.start()
            say(f"pages at http://{server.master}/ui, S3 at {server.url}")
        say(f"access key {ACCESS_KEY}, secret key {SECRET_KEY}")
        wait_until("it is healthy", lambda: get_json(servers[0].master, "/cluster/health")["verdict"] == "healthy")
        yield servers


def check(minutes: float, looks: list[str], pictures: Path | None) -> None:
    is_new = not SECRET.exists()
    with running_cluster() as servers:
        master = servers[0].master
        if is_new:
            with contextlib.closing(Browser()) as browser:
                check_without_traffic(browser, master)
        traffic = Traffic(servers)
        wait_until("uploads succeed", traffic.prepare)
        if is_new:
            # The status does not count a backup on the servers' file system.
            with tempfile.TemporaryDirectory(dir="/dev/shm") as backup:
                servers[0].admin("backup", "create", backup)
        traffic.run(minutes * 60)
        say(f"{traffic.requests} requests, {len(traffic.failures)} failed")
        with contextlib.closing(Browser()) as browser:
            for look in looks:
                tour = Tour(browser, look, pictures)
                tour.cluster(master)
                tour.others(master, *traffic.files[-1])
                tour.console(master)
            servers[2].stop()
            for look in looks:
                Tour(browser, look, pictures).machine_down(master)
            servers[1].stop()
            for look in looks:
                Tour(browser, look, pictures).outage(master)
        require(not traffic.failures, f"every request succeeds: {traffic.failures[:5]}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=positive(float), default=60)
    parser.add_argument("--pictures", type=Path)
    parser.add_argument("--dir", type=Path)
    parser.add_argument("--look", action="append", choices=LOOKS)
    options = parser.parse_args()
    if options.minutes < 1:
        parser.error("--minutes must be at least 1, so that each graph has a line")
    for directory in filter(None, (options.pictures, options.dir)):
        directory.mkdir(parents=True, exist_ok=True)
    pictures = options.pictures and options.pictures.resolve()
    # The pages' footer shows the master's directory as it was given.
    with (
        tempfile.TemporaryDirectory(dir=os.environ.get("SCRATCH")) as scratch,
        contextlib.chdir(options.dir or scratch),
    ):
        check(options.minutes, options.look or list(LOOKS), pictures)


if __name__ == "__main__":
    run_check(main)
