"""Measures the delay of events beside failing ones, and the memory of a replication scan.

    scripts/check copies-cost [--workloads events,scan] [--events N] [--keys N]

events: N PUTs (default 6000) at 200 a second. The webhook never responds for one key in a hundred, and rejects
another. The figure is the time from the start of each other PUT to the arrival of its event.

scan: a bucket of N keys (default 1000000) is replicated to a second server. The source is restarted, and scans it.
The figure is the peak resident memory of the source, which holds the catalog too.

Needs iproute2, and root or user namespaces: everything runs in a network namespace that has only loopback.
"""

import argparse
import json
import os
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from dulse_process import Dulse
from entry import run_check
from event_webhook import subscribe
from isolation import isolate
from launcher import wait_until
from s3_bulk import store
from s3_sample import call, set_versioning
from servers import say

BUCKET, EVENTS_PER_S, SCAN_LIMIT_S = "bucket", 200, 3600
TIMING_OUT, REJECTED = 17, 67
RULES = (
    "<ReplicationConfiguration><Role>arn:aws:iam::000000000000:role/offsite</Role><Rule><Status>Enabled</Status>"
    f"<Prefix/><Destination><Bucket>arn:aws:s3:::{BUCKET}</Bucket></Destination></Rule></ReplicationConfiguration>"
).encode()


class Consumer(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    arrivals: dict[int, float]

    def do_POST(self) -> None:
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        number = int(message["Records"][0]["s3"]["object"]["key"])
        self.arrivals.setdefault(number, time.monotonic())
        if number % 100 != TIMING_OUT:
            self.wfile.write(b"HTTP/1.1 %d -\r\nContent-Length: 0\r\n\r\n" % (400 if number % 100 == REJECTED else 200))


def measure_events(scratch: Path, count: int) -> None:
    Consumer.arrivals, began = {}, {}
    with (
        Dulse(scratch / "events", f"--s3-buckets={BUCKET}") as server,
        ThreadingHTTPServer(("127.0.0.1", 0), Consumer) as consumer,
    ):
        consumer.socket.listen(256)
        threading.Thread(target=consumer.serve_forever, daemon=True).start()
        server.admin("s3", "target", "add", "sink", f"--webhook=http://127.0.0.1:{consumer.server_port}/")
        subscribe(server.s3, BUCKET, "arn:aws:sqs:us-east-1:000000000000:sink")

        def put(number: int) -> None:
            began[number] = time.monotonic()
            call(server.s3, "PUT", f"{BUCKET}/{number}", b"text")

        put(0)
        wait_until("the first event", lambda: 0 in Consumer.arrivals)
        first, puts = time.monotonic(), []
        with ThreadPoolExecutor(16) as pool:
            for number in range(1, count + 1):
                time.sleep(max(0, first + number / EVENTS_PER_S - time.monotonic()))
                puts.append(pool.submit(put, number))
        for future in puts:
            future.result()
        others = [number for number in began if number and number % 100 not in (TIMING_OUT, REJECTED)]
        wait_until("all events", lambda: all(number in Consumer.arrivals for number in others), 600)
        delays_ms = [(Consumer.arrivals[number] - began[number]) * 1e3 for number in others]
        median_ms, p99_ms = statistics.median(delays_ms), statistics.quantiles(delays_ms, n=100)[-1]
        print(f"Delay of {len(others)} events beside failing ones: median {median_ms:.0f} ms, p99 {p99_ms:.0f} ms")
        consumer.shutdown()


def await_catch_up(server: Dulse) -> int:
    """Returns the number of delivered versions."""
    server.admin.wait_until_drained(SCAN_LIMIT_S)
    return int(server.admin.targets()[0]["delivered"])


def measure_scan(scratch: Path, count: int) -> None:
    with Dulse(scratch / "source") as source, Dulse(scratch / "destination") as destination:
        for end in (source, destination):
            call(end.s3, "PUT", BUCKET)
            set_versioning(end.s3, BUCKET)
        store(source.s3, BUCKET, count)
        flags = (f"--s3={destination.url}", f"--bucket={BUCKET}", *destination.key_flags())
        source.admin("s3", "target", "add", "offsite", *flags)
        began = time.monotonic()
        call(source.s3, "PUT", f"{BUCKET}?replication=", RULES)
        copied = await_catch_up(source)
        say(f"replicated {copied} versions in {time.monotonic() - began:.0f} s")
        source.stop()
        source.start()
        began = time.monotonic()
        wait_until("the scan begins", lambda: source.admin("s3", "target", "resume", "offsite") is not None)
        queued, seconds = await_catch_up(source) - copied, time.monotonic() - began
        peak_mib = source.memory_bytes() >> 20
        print(f"Scan of {count} replicated keys: {seconds:.0f} s, {queued} queued again, peak {peak_mib} MiB")


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check copies-cost")
    parser.add_argument("--workloads", choices=["events", "scan", "events,scan"], default="events,scan")
    parser.add_argument("--events", type=int, default=6000)
    parser.add_argument("--keys", type=int, default=1_000_000)
    options, scratch = parser.parse_args(), Path(os.environ["SCRATCH"])
    if options.events < 200 or options.keys < 1:
        parser.error("--events must be at least 200, and --keys positive")
    isolate(scratch)
    if "events" in options.workloads:
        measure_events(scratch, options.events)
    if "scan" in options.workloads:
        measure_scan(scratch, options.keys)


if __name__ == "__main__":
    run_check(main)
