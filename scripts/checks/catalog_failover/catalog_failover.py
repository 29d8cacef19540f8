"""Cuts a PostgreSQL catalog's connections during COMMIT, and fails over to a synchronous standby, under S3 load.

    scripts/check catalog-failover [--races 10000]

Three gateways serve writes and races of conditional PUTs, until --races of those have an acknowledged winner. Halfway,
the primary is killed and the standby promoted. No gateway is restarted. Needs PostgreSQL's server programs.

Exit 1 unless no acknowledged write is lost, no race has two winners, the outage gives 503 and a finding that clears,
no write is acknowledged without the standby, at most one commit of each gateway waits for it, no needle is missing,
and each bucket's usage equals its listing.
"""

import argparse
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from commit_cutter import CommitCutter, Cut
from races import PLAIN, VERSIONED, Races
from standby_waits import verify_bounded, verify_not_acknowledged

from background import Background
from catalog_deployment import CatalogDeployment
from entry import run_check
from launcher import wait_until
from postgres import Postgres
from process import ScriptError
from s3_bulk import version_pages
from s3_load import Load
from s3_sample import elements
from servers import say

DATABASE, LOAD_BUCKET = "catalog", "load"
UNAVAILABLE, OUTDATED = "S3_CATALOG_UNAVAILABLE", "S3_CATALOG_OUTDATED"
# Short, so that garbage collection runs during the faults and would delete a needle that is wrongly released.
GC_GRACE = "5s"
MIN_WRITES_PER_PHASE = 100
# With `local`, a commit waits for the standby only because dulse overrides the setting.
SETTINGS = {"max_connections": "300", "synchronous_commit": "local"}


def require_not_outdated(cluster: CatalogDeployment) -> None:
    if OUTDATED in cluster.findings():
        raise ScriptError(f"{OUTDATED} was reported, although the standby was synchronous")


def run_phase(name: str, proxy: CommitCutter, races: Races, load: Load, winners: int) -> None:
    began = time.monotonic()
    proxy.enabled = True
    writes = len(load.writes)
    races.wait_for_winners(winners)
    load.wait_for_writes(writes + MIN_WRITES_PER_PHASE - len(load.writes))
    wait_until("every kind of cut has occurred", lambda: all(proxy.cuts[cut] for cut in Cut))
    cuts = ", ".join(f"{proxy.cuts[cut]} {cut.value}" for cut in Cut)
    say(f"{name}: {proxy.commits} writing transactions in {time.monotonic() - began:.0f} s; cuts: {cuts}")


def fail_over(cluster: CatalogDeployment, primary: Postgres, standby: Postgres) -> None:
    if UNAVAILABLE in cluster.findings():
        say(f"the cuts alone caused {UNAVAILABLE}")
    killed = time.monotonic()
    primary.kill9()
    requests = [(s3, method) for s3 in cluster.clients for method in ("GET", "PUT")]
    with ThreadPoolExecutor(len(requests)) as pool:
        responses = [pool.submit(s3.call, method, f"{PLAIN}/during-outage") for s3, method in requests]
    if set(statuses := [response.result()[0] for response in responses]) != {503}:
        raise ScriptError(f"without a primary, GET and PUT at each gateway returned {statuses}")
    wait_until(f"{UNAVAILABLE} is reported", lambda: UNAVAILABLE in cluster.findings())
    say(f"primary killed: 503 from every gateway and {UNAVAILABLE} after {time.monotonic() - killed:.1f} s")

    standby.promote()
    promoted = time.monotonic()
    for gateway in cluster.gateways:
        gateway.wait_for_s3(200, 120)
    serving_s = time.monotonic() - promoted
    wait_until(f"{UNAVAILABLE} clears", lambda: UNAVAILABLE not in cluster.findings())
    say(f"standby promoted: serving after {serving_s:.1f} s, finding cleared after {time.monotonic() - promoted:.1f} s")


def verify_usage(cluster: CatalogDeployment) -> None:
    usage = cluster.usage()
    for bucket in (LOAD_BUCKET, PLAIN, VERSIONED):
        versions = [entry for page in version_pages(cluster.clients[0], bucket) for entry in elements(page, "Version")]
        listed = {
            "objects": sum("<IsLatest>true" in version for version in versions),
            "versions": len(versions),
            "bytes": sum(int(elements(version, "Size")[0]) for version in versions),
        }
        if listed != {name: usage[bucket][name] for name in listed}:
            raise ScriptError(f"the listing of {bucket} has {listed}, but its usage is {usage[bucket]}")
        say(f"{bucket}: usage equals the listing: {listed}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--races", type=int, default=10_000)
    options = parser.parse_args()
    scratch, began = Path(os.environ["SCRATCH"]), time.monotonic()
    with (
        Postgres(scratch / "primary", SETTINGS) as primary,
        primary.synchronous_standby(scratch / "standby") as standby,
        CommitCutter(primary.port) as primary_proxy,
        CommitCutter(standby.port) as standby_proxy,
        CatalogDeployment(standalone_gateways=2, flags=[f"--s3-gc-grace={GC_GRACE}"]) as cluster,
    ):
        primary.create_database(DATABASE)
        # The standby comes first, so that every connection before the failover has to pass over it.
        hosts = f"127.0.0.1:{standby_proxy.port},127.0.0.1:{primary_proxy.port}"
        cluster.start(f"postgres://{primary.credentials}@{hosts}/{DATABASE}?sslmode=disable")
        with Background(0.5, lambda: require_not_outdated(cluster)):
            verify_not_acknowledged(cluster.clients[0], primary, standby)
            verify_bounded(cluster.clients, primary, standby)
            with Load(cluster.clients, LOAD_BUCKET) as load, Races(cluster.clients) as races:
                run_phase("primary", primary_proxy, races, load, options.races // 2)
                fail_over(cluster, primary, standby)
                run_phase("promoted standby", standby_proxy, races, load, options.races - options.races // 2)
                standby_proxy.enabled = False
            races.verify()
            load.verify()
            verify_usage(cluster)
            # A write with an unknown outcome leaves an unreferenced needle. With the flag, only missing ones fail.
            say(cluster.admin("s3", "check", "--quarantine").splitlines()[-1])
        require_not_outdated(cluster)
    say(f"passed in {time.monotonic() - began:.0f} s, without {OUTDATED}")


if __name__ == "__main__":
    run_check(main)
