"""The latency of small requests that arrive on a schedule, while large uploads are in progress."""

import contextlib
import http.client
import os
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from measurement import Meter
from results import KIB, MIB, Case, Round
from schedule import Schedule
from store import BUCKET, Store

from loop_disks import slow_disk
from process import ScriptError
from s3_sample import call
from servers import connection_to, request

FETCH_CASE = Case("beside-large", 1, "GET", KIB)
SUBMIT_CASE = Case("submit-hard-disk", 1, "PUT", KIB)
LARGE_BYTES = 200 * MIB
DISK_BYTES = 32 << 30
TIMEOUT_S = 120
# The length of a round, in --seconds. An upload to the hard disk takes a few seconds.
FETCH_ROUND, SUBMIT_ROUND = 3, 10
FETCH_INTERVAL_S, SUBMIT_INTERVAL_S = 0.005, 0.05
# Enough that a request which waits does not delay the following ones.
FETCH_CONNECTIONS, SUBMIT_CONNECTIONS = 8, 128
BINARY = {"Content-Type": "image/jpeg"}

Send = Callable[[http.client.HTTPConnection], None]


def _send(method: str, target: str, body: bytes | None, connection: http.client.HTTPConnection) -> None:
    connection.request(method, target, body, BINARY if body else {})
    response = connection.getresponse()
    content = response.read()
    if response.status not in (200, 201):
        raise ScriptError(f"a {method} returned status {response.status} and {content[:200]!r}")


def _on_schedule(address: str, send: Send, times: list[float]) -> list[float]:
    """Each latency counts from the time at which its request was due."""
    latencies = []
    with contextlib.closing(connection_to(address, TIMEOUT_S, None)) as connection:
        for due in times:
            time.sleep(max(due - time.monotonic(), 0))
            send(connection)
            latencies.append(time.monotonic() - due)
    return latencies


def _repeat(address: str, send: Send, has_ended: threading.Event) -> None:
    with contextlib.closing(connection_to(address, TIMEOUT_S, None)) as connection:
        while not has_ended.is_set():
            send(connection)


def _measure(store: Store, address: str, large: Send, small: Send, offsets_s: list[float], connections: int) -> Round:
    meter, has_ended = Meter(store), threading.Event()
    with ThreadPoolExecutor(connections + 1) as threads:
        uploads = threads.submit(_repeat, address, large, has_ended)
        started = time.monotonic()
        shares = [[started + offset for offset in offsets_s[first::connections]] for first in range(connections)]
        try:
            latencies = [each for share in threads.map(partial(_on_schedule, address, small), shares) for each in share]
        finally:
            has_ended.set()
        uploads.result()
    p99_s = sorted(latencies)[len(latencies) * 99 // 100]
    return meter.finish(len(latencies), KIB, time.monotonic() - started, p99_s * 1e3)


def _offsets(seconds: float, interval_s: float) -> list[float]:
    return [number * interval_s for number in range(1, int(seconds / interval_s) + 2)]


def _fetch(store: Store, content: bytes, seconds: float) -> Round:
    s3 = store.client()
    call(s3, "PUT", f"{BUCKET}/small", content[:KIB])
    large = partial(_send, "PUT", "/" + next(s3.links("PUT", [f"{BUCKET}/large"])), content)
    small = partial(_send, "GET", "/" + next(s3.links("GET", [f"{BUCKET}/small"])), None)
    offsets_s = _offsets(seconds * FETCH_ROUND, FETCH_INTERVAL_S)
    return _measure(store, store.s3_address, large, small, offsets_s, FETCH_CONNECTIONS)


def _submit(store: Store, content: bytes, seconds: float) -> Round:
    # The first upload creates the volumes.
    request(store.master, "POST", "/submit", content[:KIB], BINARY)
    large, small = (partial(_send, "POST", "/submit", body) for body in (content, content[:KIB]))
    offsets_s = _offsets(seconds * SUBMIT_ROUND, SUBMIT_INTERVAL_S)
    return _measure(store, store.master, large, small, offsets_s, SUBMIT_CONNECTIONS)


def compare_fetches(schedule: Schedule, kinds: Mapping[str, type[Store]]) -> None:
    content = os.urandom(LARGE_BYTES)
    with schedule.deployed(kinds, [FETCH_CASE]) as stores:
        schedule.take_turns({store: partial(_fetch, store, content) for store in stores}, FETCH_CASE)


def compare_submits(schedule: Schedule, kinds: Mapping[str, type[Store]]) -> None:
    def mount_disk(store: Store) -> None:
        store.mounts.enter_context(slow_disk(store.directory / "0", DISK_BYTES)).simulate_hard_disk()

    content = os.urandom(LARGE_BYTES)
    with schedule.deployed(kinds, [SUBMIT_CASE], mount_disks=mount_disk) as stores:
        schedule.take_turns({store: partial(_submit, store, content) for store in stores}, SUBMIT_CASE)
