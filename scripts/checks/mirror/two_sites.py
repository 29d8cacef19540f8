"""Destroys a mirrored site under load, then promotes the mirror and fails back by the manual.

    scripts/check two-sites [--objects 100000] [--rounds 3] [--rtt-ms 100] [--max-age 120]

The first site has four volume servers, fid and S3 load, vacuums and erasure coding. The mirror has default flags.
After its --rounds, the site is destroyed while the next round exports the catalog. Exit 1 unless every write that
was acknowledged before the last published round is there, it began under --max-age seconds earlier, the failback
loses nothing, and no fid is assigned twice. Needs root, iproute2 and /dev/net/tun.
"""

import argparse
import contextlib
import http.client
import re
import time

from mirror_load import SiteLedger
from mirror_site import LIMIT_S, MANUAL, Site, two_sites

import s3_bulk
import slow_links
from dulse_process import MASTER_PORT, S3_PORT
from entry import run_check
from launcher import wait_until
from ledger import Violation
from process import ScriptError
from s3_client import S3
from servers import say

BULK = "bulk"


def found_cluster(site: Site) -> SiteLedger:
    site.start("server", "dulse server --dir /srv/data --default-replication 001 --s3-gc-grace 5s")
    for port in (8081, 8082, 8083):
        site.start(f"volume-{port}", f"dulse volume --dir /srv/{port} --port {port} --master {site.master}")
    site.await_lines("server", "ready")
    site.admin("cluster wait --servers 4 --healthy")
    return SiteLedger(site.master, site.s3())


def rewrite_volumes(site: Site, mirror: Site, coded: set[int]) -> None:
    """Vacuums all volumes, and erasure-codes one more of each collection."""
    site.admin("volume vacuum --garbage-threshold 0")
    volumes = sorted(mirror.manifest()["volumes"], key=lambda volume: volume["files"][0]["bytes"])
    candidates = [volume for volume in volumes if volume["id"] not in coded and volume["files"][0]["bytes"] > 50_000]
    for volume in {volume["collection"]: volume["id"] for volume in candidates}.values():
        site.admin(f"volume encode {volume} --code 2+2")
        coded.add(volume)


def await_export(mirror: Site) -> None:
    """Polls faster than `wait_until`, which could miss the whole export of an increment."""
    deadline = time.monotonic() + LIMIT_S
    while not (mirror.directory / "mirror/backup.next/hold").exists():
        if time.monotonic() > deadline:
            raise ScriptError(f"no round has exported the catalog within {LIMIT_S} s")
        time.sleep(0.01)


def mirror_until_destroyed(site: Site, mirror: Site, ledger: SiteLedger, rounds: int) -> float:
    """Returns the time of the destruction."""
    coded: set[int] = set()
    with ledger.load():
        wait_until("the load runs", lambda: len(ledger.files) > 200)
        mirror.start("mirror", MANUAL.mirror)
        for number in range(1, rounds + 1):
            mirror.await_lines("mirror", "published", number)
            # The other rounds only append.
            if number % 2:
                rewrite_volumes(site, mirror, coded)
        await_export(mirror)
        destroyed = time.time()
        site.destroy()
    say(mirror.processes["mirror"].output().strip())
    say(f"destroyed the first site, which had {len(coded)} coded volumes")
    if not coded:
        raise ScriptError("no volume was erasure-coded")
    return destroyed


def promote(site: Site, ledger: SiteLedger) -> None:
    began = time.monotonic()
    site.start("server", MANUAL.server)
    site.await_lines("server", "ready")
    ready_s = time.monotonic() - began
    site.start("volume", MANUAL.volume_server)
    site.run(MANUAL.checks)
    say(f"the {site.name} site is ready after {ready_s:.0f} s, and checked after {time.monotonic() - began:.0f} s")
    ledger.master, ledger.s3 = site.master, ledger.s3.at(f"{site.ip}:{S3_PORT}")


def read_all(s3: S3, count: int) -> None:
    with contextlib.closing(http.client.HTTPConnection(s3.address, timeout=60)) as connection:
        for link in s3.links("GET", (s3_bulk.object_path(BULK, number) for number in range(count))):
            connection.request("GET", f"/{link}")
            path, body = link.partition("?")[0], connection.getresponse().read()
            if body != path.encode():
                raise ScriptError(f"{path} contains {body[:200]!r}")
    say(f"all {count} objects are intact")


def fail_back(site: Site, mirror: Site, ledger: SiteLedger) -> None:
    before = len(ledger.files)
    with ledger.load():
        mirror.start("mirror", MANUAL.mirror)
        wait_until("the mirror is current", lambda: re.search(r"standby +current", site.admin("status")), LIMIT_S)
    if len({file.api for file in ledger.files[before:]}) != 2:
        raise ScriptError("the promoted site did not accept both files and objects")
    mirror.kill("mirror")
    say(mirror.run(MANUAL.last_round))
    site.destroy()
    promote(mirror, ledger)
    for api in (ledger.fids, ledger.versions):
        ledger.upload(api, 100)
    say(ledger.verify(time.time()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--rtt-ms", type=int, default=100)
    parser.add_argument("--max-age", type=float, default=120)
    options = parser.parse_args()
    with two_sites() as (first, second), slow_links.latency(first.network, [first.name, second.name], options.rtt_ms):
        ledger = found_cluster(first)
        measured = slow_links.measure_round_trip_ms(first.network, second.name, (first.ip, MASTER_PORT))
        say(f"the sites are {measured:.0f} ms apart")
        if measured < options.rtt_ms:
            raise ScriptError("the relay has no effect")
        s3_bulk.store(ledger.s3, BULK, options.objects)
        listing = s3_bulk.listing(ledger.s3, BULK)
        destroyed = mirror_until_destroyed(first, second, ledger, options.rounds)
        second.kill("mirror")
        promote(second, ledger)
        began = second.manifest("backup.restored.json")["started_ms"] / 1000
        say(f"the last round began {destroyed - began:.0f} s before the destruction")
        say(ledger.verify(began))
        read_all(ledger.s3, options.objects)
        fail_back(second, first, ledger)
        s3_bulk.verify(ledger.s3, BULK, options.objects, listing)
        ledger.require_new_fids()
        if destroyed - began >= options.max_age:
            raise ScriptError(f"the mirror was not younger than {options.max_age} s")


if __name__ == "__main__":
    run_check(main, Violation)
