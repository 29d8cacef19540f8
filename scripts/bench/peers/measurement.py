"""One round of load on one store: what it cost, and whether every response was correct."""

import contextlib
import itertools
import json
import math
import os
import random
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Self

from page_cache import flush
from results import KIB, Round
from store import Store

from launcher import attempt
from process import ScriptError
from servers import connection_to, request

# For the requests in flight at the end of a round.
TIMEOUT_S = 30
# Servers are idle once they use less than this share of a core for one interval.
IDLE_SHARE, IDLE_INTERVAL_S, IDLE_LIMIT_S = 0.1, 0.1, 3
# wrk checks each response up to this size. Above it, copying the bodies would take CPU from the servers.
MAX_INSPECTED_BYTES = 128 * KIB
# Dates and request ids vary in length.
HEADER_SLACK_BYTES = 16

_nonces = itertools.count(1)


@dataclass(frozen=True)
class Load:
    address: str
    method: str
    targets: list[str]
    size_bytes: int
    connections: int
    seconds: float
    # Whether GETs use each target once, as PUTs do. Otherwise they pick targets at random.
    once: bool = False
    # Text that every GET response must contain. It replaces the check of `size_bytes`.
    marker: str = ""
    # The Host header, if it is not the address.
    host: str = ""
    # Whether each request has a connection of its own.
    reconnects: bool = False


@dataclass
class Delivery:
    """What one load achieved."""

    requests: int
    # The `fileUrl` of each response to a POST.
    file_urls: list[str]
    seconds: float
    median_ms: float
    p99_ms: float

    @classmethod
    def of(cls, report: Any) -> Self:
        return cls(report["requests"], report["file_urls"], report["elapsed"], report["p50_ms"], report["p99_ms"])


class Meter:
    """What a store uses from now until it is idle after the last response."""

    def __init__(self, store: Store) -> None:
        self.store = store
        store.require_running()
        store.reset_peak_memory()
        self.io_bytes, self.cpu_seconds = store.io_bytes(), store.cpu_seconds()

    def finish(self, requests: int, size_bytes: int, seconds: float, p99_ms: float) -> Round:
        at_last_response, after = self.store.cpu_seconds(), wait_until_idle(self.store)
        cpu, deferred = after - self.cpu_seconds, after - at_last_response
        self.store.counted_cpu_seconds += cpu
        read, written = (now - start for now, start in zip(self.store.io_bytes(), self.io_bytes, strict=True))
        result = Round(requests, seconds, cpu, deferred, p99_ms, self.store.peak_bytes(), [])
        return replace(result, payload_bytes=requests * size_bytes, disk_read_bytes=read, disk_written_bytes=written)

    def finish_serial(self, latencies_s: Sequence[float], size_bytes: int) -> Round:
        """For requests that were sent one at a time."""
        p99_s = sorted(latencies_s)[len(latencies_s) * 99 // 100]
        return self.finish(len(latencies_s), size_bytes, sum(latencies_s), p99_s * 1e3)


def measure(store: Store, *loads: Load) -> Round:
    return measure_each(store, loads)[0]


def measure_each(store: Store, loads: Sequence[Load], in_turn: bool = False) -> tuple[Round, list[Delivery]]:
    """Sends the loads together or in turn. They differ only in their addresses, targets and connections."""
    leader, meter, load = store.leader(), Meter(store), loads[0]
    reports = [_run_together([each])[0] for each in loads] if in_turn else _run_together(loads)
    requests = sum(report["requests"] for report in reports)
    elapsed, p99_ms = [report["elapsed"] for report in reports], max(report["p99_ms"] for report in reports)
    result = meter.finish(requests, load.size_bytes, sum(elapsed) if in_turn else max(elapsed), p99_ms)
    for each, report in zip(loads, reports, strict=True):
        # After the round, because it brings an object into the page cache.
        min_response_bytes = _spot_check(each) if each.method == "GET" and not each.marker else 0
        result.errors += _errors(report, min_response_bytes)
    if store.leader() != leader:
        result.errors.append("the Raft leader changed")
    if load.method != "GET":
        # The next store must not wait for what this one did not sync.
        flush(store.directory)
    return result, [Delivery.of(report) for report in reports]


def measure_serial(
    store: Store, method: str, targets: Sequence[str], seconds: float, is_expected: Callable[[bytes], bool]
) -> Round:
    """Requests the S3 targets in a cycle, on one connection. Unlike wrk, this can send HEAD and check any body."""
    latencies: list[float] = []
    with contextlib.closing(connection_to(store.s3_address, TIMEOUT_S, store.tls)) as connection:
        meter = Meter(store)
        deadline = time.monotonic() + seconds
        for target in itertools.cycle(targets):
            started = time.monotonic()
            connection.request(method, "/" + target)
            response = connection.getresponse()
            body = response.read()
            latencies.append(time.monotonic() - started)
            if response.status not in (200, 206) or not is_expected(body):
                raise ScriptError(f"a {method} returned status {response.status} and {body[:200]!r}")
            if time.monotonic() > deadline:
                break
        return meter.finish_serial(latencies, 0)


def send(*loads: Load) -> int:
    """Sends loads without measuring them. Returns the number of responses, and raises if one is wrong."""
    return sum(delivery.requests for delivery in deliver(*loads))


def deliver(*loads: Load) -> list[Delivery]:
    """Sends loads together, and raises if a response is wrong."""
    reports = _run_together(loads)
    if errors := [error for report in reports for error in _errors(report, 0)]:
        raise ScriptError("; ".join(errors))
    return [Delivery.of(report) for report in reports]


def wait_until_idle(store: Store) -> float:
    """Waits for deferred work, and returns the store's CPU seconds."""
    deadline, current = time.monotonic() + IDLE_LIMIT_S, store.cpu_seconds()
    while True:
        time.sleep(IDLE_INTERVAL_S)
        previous, current = current, store.cpu_seconds()
        if current - previous < IDLE_SHARE * IDLE_INTERVAL_S or time.monotonic() > deadline:
            return current


def _spot_check(load: Load) -> int:
    """Reads one object. Returns the fewest bytes that a correct response has, with its headers."""
    target, host = "/" + random.choice(load.targets), {"Host": load.host or load.address}
    status, headers, body = request(load.address, "GET", target, headers=host, timeout=TIMEOUT_S)
    if status != 200 or len(body) != load.size_bytes:
        raise ScriptError(f"a GET returned status {status} and {len(body)} bytes, expected {load.size_bytes}")
    return len(body) + sum(len(f"{name}: {value}\r\n") for name, value in headers.items()) - HEADER_SLACK_BYTES


def _run_together(loads: Sequence[Load]) -> list[Any]:
    if not shutil.which("wrk"):
        raise ScriptError("wrk is not installed")
    body = Path(os.environ["SCRATCH"], f"body-{loads[0].size_bytes}")
    if not body.exists():
        body.write_bytes(os.urandom(loads[0].size_bytes))
    with ThreadPoolExecutor(len(loads)) as threads:
        return list(threads.map(partial(_run_wrk, body), loads, range(len(loads))))


def _run_wrk(body: Path, load: Load, number: int) -> Any:
    paths, report, file_urls = (body.with_name(f"{name}-{number}") for name in ("paths", "report", "file-urls"))
    paths.write_text("\n".join(load.targets) + "\n")
    file_urls.write_text("")
    settings = {
        "METHOD": load.method,
        "HOST": load.host or load.address,
        "RECONNECT": int(load.reconnects),
        "PATHS": paths,
        "BODY": body,
        "REPORT": report,
        "FILE_URLS": file_urls,
        "SIZE": load.size_bytes,
        "SECONDS": load.seconds,
        "CONNECTIONS": load.connections,
        "NONCE": next(_nonces),
        "ONCE": int(load.method != "GET" or load.once),
        "MARKER": load.marker,
        "INSPECT": int(load.method != "GET" or load.size_bytes <= MAX_INSPECTED_BYTES),
    }
    limit_s = math.ceil(load.seconds) + TIMEOUT_S
    command = ["wrk", "-t1", f"-c{load.connections}", f"-d{limit_s}s", f"--timeout={TIMEOUT_S}s"]
    command += ["-s", str(Path(__file__).with_name("load.lua")), f"http://{load.address}"]
    env = os.environ | {name: str(value) for name, value in settings.items()}
    done = attempt(*command, env=env, limit_s=limit_s + 60)
    if done.returncode or done.stderr:
        raise ScriptError(f"wrk failed: {done.stderr.strip() or done.returncode}")
    return json.loads(report.read_text()) | {"file_urls": file_urls.read_text().split()}


def _errors(report: Any, min_response_bytes: int) -> Iterator[str]:
    if failed := max(report["not_2xx"], report["bad_status"]):
        example = f" (first: {report['first_failure']})" if report["first_failure"] else ""
        yield f"{failed} of {report['requests']} responses were not 2xx{example}"
    elif report["wrong_length"]:
        yield f"{report['wrong_length']} responses had the wrong length or content"
    elif report["bytes"] < report["requests"] * min_response_bytes:
        yield f"{report['requests']} responses had only {report['bytes']} bytes"
    if report["errors"]:
        yield f"{report['errors']} socket errors or timeouts"
    if not report["elapsed"] or not report["requests"]:
        yield f"requests were still in flight {TIMEOUT_S} s after the round"
