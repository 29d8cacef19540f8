"""The stages of catalog-scale that time a start: what it reads before S3 works, and how soon it serves a fid."""

import http.client
import re
import statistics
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from alternation import ratios, spread
from scale_objects import FID_BODY, Unavailable, put_random_keys, require_fid, require_objects
from scale_results import Table, target
from scale_stores import WAIT_LIMIT_S, LoadedStore, catalog_bytes, evict_files

from dulse_process import Dulse
from process import ScriptError
from servers import assign, request, say

MAX_READ_SHARE, MAX_TIME_RATIO = 0.05, 1.5
STOPS: dict[str, Callable[[Dulse], object]] = {"SIGTERM": Dulse.stop, "`kill -9`": Dulse.kill9}
# Uploads just before a stop, so that the log has entries that the catalog file lacks.
PUTS_BEFORE_STOP = 1000
POLL_S = 0.005


def measure_start_reads(store: LoadedStore) -> Table:
    rows = []
    with store.running() as (server,):
        for label, stop in STOPS.items():
            uploaded = put_random_keys([server.s3], min(PUTS_BEFORE_STOP, store.rows.uploads))
            stop(server)
            size_bytes = catalog_bytes(server)
            seconds = _time_start(server, partial(store.rows.read_upload, server.s3))
            counters = dict(re.findall(r"(\w+): (\d+)", Path(f"/proc/{server.pid}/io").read_text()))
            read = [int(counters[name]) for name in ("rchar", "read_bytes")]
            share = max(read) / size_bytes
            megabytes = (f"{each / 1e6:,.1f}" for each in (size_bytes, *read))
            rows.append([label, f"{seconds:.2f}", *megabytes, f"{share:.4f}", target(share, MAX_READ_SHARE)])
            store.wait_until_healthy()
            store.rows.verify(server.s3)
            require_objects(server.s3, uploaded[-30:])
    header = ["After", "Time, s", "Catalog, MB", "Read calls, MB", "From disk, MB", "The larger, over the catalog"]
    title = f"From a start until the first S3 GET, with {store.rows.count:,} objects"
    return Table(title, [*header, "Target"], rows)


def measure_restarts(empty: LoadedStore, full: LoadedStore, rounds: int) -> Table:
    rows = []
    with empty.running(), full.running():
        for label, stop in STOPS.items():
            seconds: dict[LoadedStore, list[float]] = {empty: [], full: []}
            for number in range(rounds):
                for store in (full, empty) if number % 2 else (empty, full):
                    seconds[store].append(_restart_follower(store, stop))
                    say(f"{label}, {store.rows.count:,} rows: a fid is served after {seconds[store][-1]:.3f} s")
            factors = ratios(seconds[full], seconds[empty])
            times = (spread(each, 3) for each in seconds.values())
            rows.append([label, *times, spread(factors, 2), target(statistics.median(factors), MAX_TIME_RATIO)])
    header = ["After", "No loaded rows, s", f"{full.rows.count:,} rows, s", "Ratio", "Target"]
    return Table("From a start until one of three servers serves a fid", header, rows)


def _store_fid(server: Dulse) -> str:
    """A file with a replica on this server."""
    fid: str = assign(server, 1)[0]
    status, _, answer = request(server.volume, "PUT", f"/{fid}", FID_BODY)
    if status != 201:
        raise ScriptError(f"PUT {fid} at {server.volume} returned {status}: {answer[:300]!r}")
    return fid


def _restart_follower(store: LoadedStore, stop: Callable[[Dulse], object]) -> float:
    server = store.follower()
    fid = _store_fid(server)
    uploaded = put_random_keys([server.s3], min(PUTS_BEFORE_STOP, store.rows.uploads))
    stop(server)
    seconds = _time_start(server, partial(require_fid, server, fid))
    store.wait_until_healthy()
    store.rows.verify(server.s3, 10)
    require_objects(server.s3, uploaded[-10:])
    return seconds


def _time_start(server: Dulse, read: Callable[[], None]) -> float:
    """The seconds from a start, with none of the server's files cached, until `read` succeeds."""
    evict_files(server)
    began = time.monotonic()
    server.launch()
    while True:
        try:
            read()
            return time.monotonic() - began
        except OSError, http.client.HTTPException, Unavailable:
            server.require_running()
            if time.monotonic() > began + WAIT_LIMIT_S:
                raise
        time.sleep(POLL_S)
