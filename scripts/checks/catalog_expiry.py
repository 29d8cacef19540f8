"""Measures the rate of lifecycle expiry in one bucket with PostgreSQL, beside uploads or by the number of gateways.

    scripts/check catalog-expiry [OPTIONS]

    --round-trip-ms N  the distance of the database, which a proxy adds (default 5)
    --commit-ms N      added to each flush of the database's log (default 0)
    --seconds N        the length of the first uploads, and the longest time that expiry is measured (default 10)
    --objects N        store so many objects first, and upload nothing during their expiry
    --gateways N...    measure with each of these numbers of gateways (default 1)
    --settle N         seconds from the start of several gateways to the rule, for sharing the work (default 30)
    --gc-grace N       the gateways' --s3-gc-grace in seconds, a quarter of the time between passes (default 1)
    --builds NAME...   of released and current (default current). The first is RELEASED_DULSE, or is built once
    --versioned        use a versioned bucket

Without --objects, 16 clients first upload alone. Then a rule expires those objects, while the clients go on under
another prefix. The objects that are left are counted in the database. Expiry is timed from when every gateway has had
time to join a pass, or a quarter of the objects is gone, until three quarters are. Needs PostgreSQL's server programs.

Exit 1 if a request fails, nothing expires, or an object outside the rule is gone.
"""

import argparse
import collections
import contextlib
import itertools
import os
import queue
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from catalog_deployment import CatalogDeployment
from costs import record_cost
from entry import positive, run_check
from machine_cpu import CpuReading
from postgres import MAX_COMMIT_MS, Postgres
from process import ScriptError
from release import BUILDS, binary_of
from s3_bulk import receive_head
from s3_client import S3
from s3_sample import call, set_versioning
from tcp_proxy import TcpProxy, chunks

CLIENTS = 16
# For --objects. Concurrent uploads share commits.
FILLING_CLIENTS = 128
BUCKET = "expiry"
RULE = (
    b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter>"
    b"<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>"
)
GRACES_PER_PASS = 4
# Counting must leave the cores to the gateways.
COUNTED_ROWS_PER_S = 100_000
MIN_POLL_S = 0.02
EXPIRY_LIMIT_S = 120


class Delay(TcpProxy):
    """Delays each direction by half a round trip, without limiting its rate."""

    def __init__(self, upstream_port: int, round_trip_s: float) -> None:
        super().__init__(upstream_port)
        self._delay_s = round_trip_s / 2

    def relay(self, source: socket.socket, destination: socket.socket) -> None:
        in_transit: queue.SimpleQueue[tuple[float, bytes] | None] = queue.SimpleQueue()

        def receive() -> None:
            try:
                for chunk in chunks(source):
                    in_transit.put((time.monotonic() + self._delay_s, chunk))
            except OSError:
                pass
            in_transit.put(None)

        threading.Thread(target=receive, daemon=True).start()
        for due, chunk in iter(in_transit.get, None):
            time.sleep(max(0.0, due - time.monotonic()))
            destination.sendall(chunk)


class Uploads:
    """Keeps one PUT in flight on each connection, from one thread."""

    def __init__(self, s3: S3, clients: int) -> None:
        self.s3 = s3
        host, port = s3.address.split(":")
        self._connections = [socket.create_connection((host, int(port)), timeout=60) for _ in range(clients)]

    def run(self, prefix: str, is_over: Callable[[], bool]) -> list[float]:
        """Returns when each upload was acknowledged."""
        requests, acknowledged = self._requests(prefix), []
        in_flight = collections.deque(self._connections)
        for connection in in_flight:
            connection.sendall(next(requests))
        while in_flight:
            connection = in_flight.popleft()
            if not (response := receive_head(connection)).startswith(b"HTTP/1.1 200"):
                raise ScriptError(f"a PUT failed: {response[:600]!r}")
            acknowledged.append(time.monotonic())
            if not is_over():
                connection.sendall(next(requests))
                in_flight.append(connection)
        return acknowledged

    def _requests(self, prefix: str) -> Iterator[bytes]:
        for url in self.s3.links("PUT", (path_of(prefix, number) for number in itertools.count())):
            yield f"PUT /{url} HTTP/1.1\r\nHost: {self.s3.address}\r\nContent-Length: 4\r\n\r\ndata".encode()


def path_of(prefix: str, number: int) -> str:
    return f"{BUCKET}/{prefix}/{number:08}"


class Count(NamedTuple):
    """The current objects under a prefix at one time."""

    objects: int
    time: float
    cpu: CpuReading


def counts(database: Postgres, prefix: str) -> Generator[Count]:
    """Counts anew for each item, on one connection."""
    first, last = (f"o{BUCKET}\0{prefix}/{suffix}".encode().hex() for suffix in ("", "~"))
    query = f"SELECT count(*) FROM dulse_rows WHERE key BETWEEN decode('{first}', 'hex') AND decode('{last}', 'hex');"
    with subprocess.Popen(database.psql_command(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as psql:
        assert psql.stdin and psql.stdout
        while True:
            asked = time.monotonic()
            print(query, file=psql.stdin, flush=True)
            if not (line := psql.stdout.readline()):
                raise ScriptError("cannot count the objects: psql has exited")
            yield Count(int(line), asked, CpuReading.now())


def time_expiry(s3: S3, database: Postgres, options: argparse.Namespace) -> tuple[Count, Count]:
    """Sets the rule, and returns both ends of the measurement. Gateways may expire the keys in any order."""
    with contextlib.closing(counts(database, "old")) as remaining:
        start = full = next(remaining)
        call(s3, "PUT", f"{BUCKET}?lifecycle", RULE)
        all_begun = time.monotonic() + GRACES_PER_PASS * options.gc_grace
        while time.monotonic() < all_begun + EXPIRY_LIMIT_S:
            time.sleep(max(MIN_POLL_S, full.objects / COUNTED_ROWS_PER_S))
            count = next(remaining)
            gone = 1 - count.objects / full.objects
            if not gone or (gone <= 0.25 and count.time <= all_begun):
                start = count
            elif count.objects < start.objects and (gone >= 0.75 or count.time - start.time >= options.seconds):
                return start, count
    raise ScriptError(f"{start.objects} of {full.objects} objects have not expired within {EXPIRY_LIMIT_S} s")


def report_expiry(start: Count, end: Count) -> float:
    seconds = end.time - start.time
    rate = (start.objects - end.objects) / seconds
    busy = end.cpu.busy_since(start.cpu)
    print(f"expiry                 {rate:7.0f} per second for {seconds:.1f} s, machine CPU {busy:.0%}")
    return rate


def require_kept(database: Postgres, uploaded: int) -> None:
    with contextlib.closing(counts(database, "new")) as kept:
        if (found := next(kept).objects) != uploaded:
            raise ScriptError(f"{uploaded} objects were stored outside the rule, and {found} are there")


def expire_alone(s3: S3, database: Postgres, settled_at: float, options: argparse.Namespace) -> float:
    clients = min(FILLING_CLIENTS, options.objects)
    uploads, sent = Uploads(s3, clients), itertools.count(clients)
    uploads.run("old", lambda: next(sent) >= options.objects)
    kept = uploads.run("new", lambda: True)
    database.delay_commits(options.commit_ms)
    time.sleep(max(0, settled_at - time.monotonic()))
    expired = report_expiry(*time_expiry(s3, database, options))
    require_kept(database, len(kept))
    return expired


def expire_beside_uploads(s3: S3, database: Postgres, settled_at: float, options: argparse.Namespace) -> float:
    database.delay_commits(options.commit_ms)
    time.sleep(max(0, settled_at - options.seconds - time.monotonic()))
    uploads, began = Uploads(s3, CLIENTS), time.monotonic()
    stored = uploads.run("old", lambda: time.monotonic() - began > options.seconds)
    with ThreadPoolExecutor(1) as pool:
        expiry = pool.submit(time_expiry, s3, database, options)
        meanwhile = uploads.run("new", expiry.done)
    start, end = expiry.result()
    alone = len(stored) / (stored[-1] - began)
    concurrent = sum(start.time <= at <= end.time for at in meanwhile) / (end.time - start.time)
    print(f"uploads alone          {alone:7.0f} per second, by {CLIENTS} clients")
    print(f"uploads during expiry  {concurrent:7.0f} per second")
    expired = report_expiry(start, end)
    print(f"expiry / uploads       {expired / max(alone, concurrent):7.2f} of the faster phase")
    record_cost("an upload, ms", 1000 / alone)
    record_cost("an expiry, ms", 1000 / expired)
    require_kept(database, len(meanwhile))
    return expired


def measure(build: str, gateways: int, options: argparse.Namespace) -> float:
    """Expired objects per second, in a new deployment."""
    directory = Path(os.environ["SCRATCH"], f"{build}-{gateways}")
    flags = [f"--s3-gc-grace={options.gc_grace}s"]
    with (
        Postgres(directory / "postgres") as database,
        Delay(database.port, options.round_trip_ms / 1000) as delay,
        CatalogDeployment(gateways - 1, flags, binary_of(build), directory) as deployment,
    ):
        port = delay.port if options.round_trip_ms else database.port
        deployment.start(database.url().replace(f":{database.port}/", f":{port}/"))
        settled_at = time.monotonic() + (options.settle if gateways > 1 else 0)
        s3 = deployment.clients[0]
        call(s3, "PUT", BUCKET)
        if options.versioned:
            set_versioning(s3, BUCKET)
        expire = expire_alone if options.objects else expire_beside_uploads
        return expire(s3, database, settled_at, options)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check catalog-expiry")
    parser.add_argument("--round-trip-ms", type=float, default=5)
    parser.add_argument("--commit-ms", type=float, default=0)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--objects", type=positive(int))
    parser.add_argument("--gateways", type=positive(int), nargs="+", default=[1])
    parser.add_argument("--settle", type=float, default=30)
    parser.add_argument("--gc-grace", type=positive(int), default=1)
    parser.add_argument("--builds", choices=BUILDS, nargs="+", default=["current"])
    parser.add_argument("--versioned", action="store_true")
    options = parser.parse_args()
    if not (0 <= options.round_trip_ms <= 100 and 1 <= options.seconds <= 60):
        parser.error("--round-trip-ms must be from 0 to 100, and --seconds from 1 to 60")
    if not 0 <= options.commit_ms <= MAX_COMMIT_MS:
        parser.error(f"--commit-ms must be from 0 to {MAX_COMMIT_MS}")
    return options


def main() -> None:
    options = parse_options()
    print(f"database {options.round_trip_ms:g} ms away, commits delayed by {options.commit_ms:g} ms")
    for build in dict.fromkeys(options.builds):
        rates, fewest = {}, min(options.gateways)
        for gateways in sorted(set(options.gateways)):
            print(f"\n{build} build, gateways: {gateways}")
            rates[gateways] = measure(build, gateways, options)
            if gateways > fewest:
                print(f"expiry                 {rates[gateways] / rates[fewest]:7.2f} times the rate with {fewest}")


if __name__ == "__main__":
    run_check(main)
