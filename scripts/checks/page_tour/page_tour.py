"""Runs three servers under light traffic, and opens every page. Then it stops one server and another, and looks again.

A later run in the same directory continues their data and graphs.
"""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from browser import Browser
from dulse_process import Dulse, new_secret
from launcher import wait_until
from s3_endpoints import ACCESS_KEY, SECRET_KEY
from servers import get_json, say

from .tour_pages import Tour, check_without_traffic, require
from .tour_traffic import Traffic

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


def tour(minutes: float, looks: list[str], pictures: Path | None) -> None:
    """In the current directory, because the pages' footer shows the master's directory as it was given."""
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
