"""Compares the rate of lifecycle expiry with that of 16 uploading clients, with the catalog's database 5 ms away.

    scripts/check catalog-expiry [--round-trip-ms 5] [--seconds 10] [--versioned]

The clients first upload alone for --seconds. Then a rule expires those objects, while the clients go on under another
prefix. Expiry is timed from the first object that is gone until half are. A proxy adds the delay. Needs PostgreSQL's
server programs.

Exit 1 if a request fails.
"""

import argparse
import collections
import itertools
import os
import queue
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from catalog_deployment import CatalogDeployment
from costs import record_cost
from entry import run_check
from postgres import Postgres
from process import ScriptError
from s3_bulk import receive_head
from s3_client import S3
from s3_sample import call, set_versioning
from tcp_proxy import TcpProxy, chunks

CLIENTS = 16
BUCKET = "expiry"
RULE = (
    b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter>"
    b"<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>"
)
# With this grace period, a lifecycle pass begins every four seconds.
GC_GRACE = "1s"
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

    def __init__(self, s3: S3) -> None:
        self.s3 = s3
        host, port = s3.address.split(":")
        self._connections = [socket.create_connection((host, int(port)), timeout=60) for _ in range(CLIENTS)]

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


def time_of_expiry(s3: S3, number: int, deadline: float) -> float:
    while (status := s3.call("HEAD", path_of("old", number))[0]) != 404:
        if status != 200 or time.monotonic() > deadline:
            raise ScriptError(f"object {number} has not expired within {EXPIRY_LIMIT_S} s: {status}")
        time.sleep(0.02)
    return time.monotonic()


def measure(s3: S3, seconds: float) -> tuple[float, float, float]:
    """Uploads per second alone and during expiry, and expired objects per second."""
    uploads, began = Uploads(s3), time.monotonic()
    stored = uploads.run("old", lambda: time.monotonic() - began > seconds)
    call(s3, "PUT", f"{BUCKET}?lifecycle", RULE)
    count, deadline = len(stored) // 2, time.monotonic() + EXPIRY_LIMIT_S
    with ThreadPoolExecutor(1) as pool:
        expiry = pool.submit(lambda: [time_of_expiry(s3, number, deadline) for number in (0, count)])
        meanwhile = uploads.run("new", expiry.done)
    start, end = expiry.result()
    concurrent = sum(start <= at <= end for at in meanwhile)
    return len(stored) / (stored[-1] - began), concurrent / (end - start), count / (end - start)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check catalog-expiry")
    parser.add_argument("--round-trip-ms", type=float, default=5)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--versioned", action="store_true")
    options = parser.parse_args()
    if not (0 <= options.round_trip_ms <= 100 and 1 <= options.seconds <= 60):
        parser.error("--round-trip-ms must be from 0 to 100, and --seconds from 1 to 60")
    with (
        Postgres(Path(os.environ["SCRATCH"]) / "postgres") as database,
        Delay(database.port, options.round_trip_ms / 1000) as delay,
        CatalogDeployment(0, [f"--s3-gc-grace={GC_GRACE}"]) as deployment,
    ):
        deployment.start(database.url().replace(f":{database.port}/", f":{delay.port}/"))
        s3 = deployment.clients[0]
        call(s3, "PUT", BUCKET)
        if options.versioned:
            set_versioning(s3, BUCKET)
        alone, concurrent, expired = measure(s3, options.seconds)
    print(f"{CLIENTS} clients, database {options.round_trip_ms:g} ms away")
    print(f"uploads alone          {alone:7.0f} per second")
    print(f"uploads during expiry  {concurrent:7.0f} per second")
    print(f"expiry                 {expired:7.0f} per second")
    print(f"expiry / uploads       {expired / max(alone, concurrent):7.2f} of the faster phase")
    record_cost("an upload, ms", 1000 / alone)
    record_cost("an expiry, ms", 1000 / expired)


if __name__ == "__main__":
    run_check(main)
