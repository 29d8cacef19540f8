"""Measures which writes of several gateways wait for each other, on a PostgreSQL that is slow to commit.

    scripts/check gateway-rates [OPTIONS]

    --cases NAME...    of the cases below (default both)
    --builds NAME...   of released and current (default both). The first is RELEASED_DULSE, or is built once
    --commit-ms N      added to each flush of the database's log (default 50)
    --gateways N       for requests (default 8)
    --many-gateways N  for buckets (default 32)
    --seconds N        length of a round (default 3)
    --rounds N         rounds per figure (default 3)

    requests  plain PUTs, versioned PUTs of new keys, and PutObjectTagging, each in one bucket
    buckets   plain PUTs with a bucket for each gateway, and into one bucket

Each gateway has one client, with keys of its own. A case's workloads take turns. A figure is the median of its rounds,
and the ratio to the case's first workload is taken round by round. Where the machine's CPU is near 100%, the cores
limit the rate, and not the commits. `catalog-expiry` measures background work in the same way.

Exit 1 if a request fails, or listings, usage or tags differ from what was acknowledged. Needs PostgreSQL's server
programs.
"""

import argparse
import contextlib
import http.client
import os
import statistics
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import s3_bulk
from catalog_deployment import START_LIMIT_S, CatalogDeployment
from entry import positive, run_check
from machine_cpu import CpuReading
from postgres import MAX_COMMIT_MS, Postgres
from process import ScriptError
from release import BUILDS, binary_of
from s3_client import S3
from s3_sample import call, elements, set_versioning, tagging

# A gateway's pool has eight, and commands need some.
CONNECTIONS_PER_GATEWAY = 16
# Of a round. Gateways first open connections and choose counter rows.
WARM_UP_SHARE = 1 / 3


class Uploader:
    """The client of one gateway. It stores new keys, which lie between those of the other clients."""

    def __init__(self, s3: S3, bucket: str, number: int) -> None:
        self.s3, self.bucket, self.number = s3, bucket, number
        self.acknowledged = 0

    @property
    def objects(self) -> int:
        return self.acknowledged

    def next_request(self) -> tuple[str, str, str]:
        """The path, query and body of a PUT."""
        return f"{self.bucket}/{self.acknowledged:08}-{self.number}", "", "data"

    def run(self, deadline: float) -> float:
        """Sends at least one request, and returns the requests per second."""
        before, began = self.acknowledged, time.monotonic()
        with contextlib.closing(http.client.HTTPConnection(self.s3.address, timeout=60)) as connection:
            while self.acknowledged == before or time.monotonic() < deadline:
                path, query, body = self.next_request()
                connection.request("PUT", f"/{next(self.s3.links('PUT', [path], query))}", body)
                response = connection.getresponse()
                text = response.read()
                if response.status != 200:
                    raise ScriptError(f"PUT {path}?{query} at {self.s3.address}: {response.status} {text[:300]!r}")
                self.acknowledged += 1
        return (self.acknowledged - before) / (time.monotonic() - began)

    def verify(self) -> None:
        path = f"{self.bucket}/{self.acknowledged - 1:08}-{self.number}"
        if (body := call(self.s3, "GET", path)[1]) != "data":
            raise ScriptError(f"{path} contains {body[:100]!r}")


class Tagger(Uploader):
    """Gives one object another tag with each request."""

    def __init__(self, s3: S3, bucket: str, number: int) -> None:
        super().__init__(s3, bucket, number)
        self.path = f"{bucket}/{number}"
        call(s3, "PUT", self.path, "data")

    @property
    def objects(self) -> int:
        return 1

    def next_request(self) -> tuple[str, str, str]:
        return self.path, "tagging", tagging(str(self.acknowledged + 1))

    def verify(self) -> None:
        tags = elements(call(self.s3, "GET", f"{self.path}?tagging")[1], "Value")
        if tags != [str(self.acknowledged)]:
            raise ScriptError(f"{self.path} has the tags {tags}, not {self.acknowledged}")


class Round(NamedTuple):
    rate: float
    machine_cpu: float


Workloads = dict[str, list[Uploader]]


def request_workloads(gateways: list[S3]) -> Workloads:
    for bucket in ("plain", "versioned", "tagged"):
        call(gateways[0], "PUT", bucket)
    set_versioning(gateways[0], "versioned")
    return {
        "Plain PUT": [Uploader(s3, "plain", number) for number, s3 in enumerate(gateways)],
        "Versioned PUT": [Uploader(s3, "versioned", number) for number, s3 in enumerate(gateways)],
        "PutObjectTagging": [Tagger(s3, "tagged", number) for number, s3 in enumerate(gateways)],
    }


def bucket_workloads(gateways: list[S3]) -> Workloads:
    apart = [Uploader(s3, f"own-{number}", number) for number, s3 in enumerate(gateways)]
    together = [Uploader(s3, "shared", number) for number, s3 in enumerate(gateways)]
    for bucket in {client.bucket for client in apart + together}:
        call(gateways[0], "PUT", bucket)
    return {"PUT, a bucket each": apart, "PUT, one bucket": together}


CASES = {"requests": request_workloads, "buckets": bucket_workloads}


def run_round(clients: list[Uploader], seconds: float) -> Round:
    before, deadline = CpuReading.now(), time.monotonic() + seconds
    with ThreadPoolExecutor(len(clients)) as pool:
        rate = sum(pool.map(lambda client: client.run(deadline), clients))
    return Round(rate, CpuReading.now().busy_since(before))


def take_turns(workloads: Workloads, options: argparse.Namespace) -> dict[str, list[Round]]:
    for clients in workloads.values():
        run_round(clients, options.seconds * WARM_UP_SHARE)
    results: dict[str, list[Round]] = {name: [] for name in workloads}
    for _ in range(options.rounds):
        for name, clients in workloads.items():
            results[name].append(run_round(clients, options.seconds))
    return results


def verify(cluster: CatalogDeployment, workloads: Workloads) -> None:
    stored: Counter[str] = Counter()
    for clients in workloads.values():
        for client in clients:
            client.verify()
            stored[client.bucket] += client.objects
    usage = cluster.usage()
    for bucket, objects in stored.items():
        listed = s3_bulk.listing(cluster.server.s3, bucket).objects
        if not objects == listed == usage[bucket]["objects"]:
            raise ScriptError(f"{objects} objects were stored, {listed} are listed, and the usage is {usage[bucket]}")


def report(build: str, gateways: int, results: dict[str, list[Round]]) -> None:
    first = next(iter(results.values()))
    for name, rounds in results.items():
        rates = [each.rate for each in rounds]
        rate = f"{statistics.median(rates):.0f} ({min(rates):.0f} to {max(rates):.0f})"
        ratio = statistics.median(own.rate / base.rate for own, base in zip(rounds, first, strict=True))
        cpu = statistics.median(each.machine_cpu for each in rounds)
        print(f"| {build} | {gateways} | {name} | {rate} | {ratio:.2f} | {cpu:.0%} |")


def grow(cluster: CatalogDeployment, gateways: int) -> None:
    added = [cluster.add_gateway() for _ in range(gateways - len(cluster.gateways))]
    for gateway in added:
        gateway.launch()
    for gateway in added:
        gateway.wait_for_s3(200, START_LIMIT_S)


def measure(build: str, options: argparse.Namespace) -> None:
    directory = Path(os.environ["SCRATCH"], build)
    gateways = {"requests": options.gateways, "buckets": options.many_gateways}
    settings = {"max_connections": str(CONNECTIONS_PER_GATEWAY * max(gateways.values()))}
    with (
        Postgres(directory / "postgres", settings) as database,
        CatalogDeployment(0, binary=binary_of(build), directory=directory) as cluster,
    ):
        cluster.start(database.url())
        for case in sorted(dict.fromkeys(options.cases), key=lambda case: gateways[case]):
            grow(cluster, gateways[case])
            workloads = CASES[case](cluster.clients)
            database.delay_commits(options.commit_ms)
            report(build, gateways[case], take_turns(workloads, options))
            database.delay_commits(0)
            verify(cluster, workloads)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check gateway-rates")
    parser.add_argument("--cases", choices=CASES, nargs="+", default=list(CASES))
    parser.add_argument("--builds", choices=BUILDS, nargs="+", default=BUILDS)
    parser.add_argument("--commit-ms", type=float, default=50)
    parser.add_argument("--gateways", type=positive(int), default=8)
    parser.add_argument("--many-gateways", type=positive(int), default=32)
    parser.add_argument("--seconds", type=positive(float), default=3)
    parser.add_argument("--rounds", type=positive(int), default=3)
    options = parser.parse_args()
    if not 0 <= options.commit_ms <= MAX_COMMIT_MS:
        parser.error(f"--commit-ms must be from 0 to {MAX_COMMIT_MS}")
    print(f"Commits of {options.commit_ms:g} ms, one client for each gateway, {os.cpu_count()} cores.\n")
    print("| Build | Gateways | Workload | Per second | Ratio | Machine CPU |\n|---|---|---|---|---|---|")
    for build in dict.fromkeys(options.builds):
        measure(build, options)


if __name__ == "__main__":
    run_check(main, http.client.HTTPException)
