"""Many large S3 uploads at once. They are streamed from here, because wrk would hold every body in memory."""

import contextlib
import http.client
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from measurement import Meter
from results import MIB, Case, Round
from store import BUCKET, Store

from s3_client import S3

UPLOADS = 64
MEMORY_CASE = Case("memory", 1, "PUT", 100 * MIB)
TIMEOUT_S = 300


def measure_uploads(store: Store) -> Round:
    client, block, barrier = store.client(), os.urandom(MIB), threading.Barrier(UPLOADS)
    meter, started = Meter(store), time.monotonic()
    with ThreadPoolExecutor(UPLOADS) as pool:
        outcomes = list(pool.map(lambda number: _upload(client, f"{BUCKET}/{number}", block, barrier), range(UPLOADS)))
    # Of fewer than 100 requests, the 99th percentile is the slowest.
    p99_ms = 1e3 * max((outcome for outcome in outcomes if isinstance(outcome, float)), default=0)
    result = meter.finish(UPLOADS, MEMORY_CASE.size_bytes, time.monotonic() - started, p99_ms)
    if failures := [outcome for outcome in outcomes if isinstance(outcome, str)]:
        result.errors.append(f"{len(failures)} of {UPLOADS} uploads failed (first: {failures[0]})")
    return result


def _upload(client: S3, path: str, block: bytes, barrier: threading.Barrier) -> float | str:
    """Returns the latency in seconds, or what went wrong."""
    length = str(MEMORY_CASE.size_bytes)
    target = "/" + next(client.links("PUT", [path]))
    barrier.wait(TIMEOUT_S)
    started = time.monotonic()
    try:
        with contextlib.closing(http.client.HTTPConnection(client.address, timeout=TIMEOUT_S)) as connection:
            connection.request("PUT", target, _body(block), {"Content-Length": length})
            if (status := connection.getresponse().status) != 200:
                return f"status {status}"
        latency = time.monotonic() - started
        stored = client.call("HEAD", path)[1]["Content-Length"]
    except (OSError, http.client.HTTPException) as error:
        return repr(error)
    return latency if stored == length else f"the object has {stored} bytes"


def _body(block: bytes) -> Iterator[bytes | memoryview]:
    for _ in range(MEMORY_CASE.size_bytes // len(block)):
        yield os.urandom(16)
        yield memoryview(block)[16:]
