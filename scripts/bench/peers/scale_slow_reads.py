"""The stage of catalog-scale in which GETs read the catalog from a slow disk."""

import contextlib
import os
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from alternation import spread
from measurement import Load, send
from page_cache import evict, flush
from scale_results import Table, verdict
from scale_rows import UPLOAD_BYTES, uploaded_path
from scale_stores import WAIT_LIMIT_S, LoadedStore, catalog_bytes, catalog_path, metric

from background import Background
from dulse_process import Dulse
from loop_disks import LATENCY_MS, SlowDisk, slow_disk
from process import ScriptError
from servers import request, say

CLIENTS, MIN_READS_AT_A_TIME = 64, 16
PROBE_PAUSE_S = 0.01
SPARE_DISK_BYTES = 16 << 30

# The latencies of each probe, in milliseconds.
Latencies = dict[str, list[float]]


def measure_slow_reads(original: LoadedStore, rounds: int, seconds: float) -> Table:
    store = LoadedStore(Path(os.environ["SCRATCH"], "slow"), original.rows, 1)
    source = original.servers[0]
    disk_bytes = 2 * catalog_bytes(source) + SPARE_DISK_BYTES
    with (
        slow_disk(store.servers[0].directory, disk_bytes, content=source.directory) as disk,
        store.running() as (server,),
    ):
        # The scrub's reads would count as those of the GETs, and would fill the page cache.
        began = time.monotonic()
        server.wait_until("the catalog is scrubbed", lambda: metric(server, "dulse_catalog_scrubs_total"), WAIT_LIMIT_S)
        say(f"the catalog is scrubbed after {time.monotonic() - began:.0f} s")
        probes: dict[str, Callable[[], None]] = {
            "`/healthz`": partial(_require_liveness, server),
            "A cached GET": partial(store.rows.read_upload, server.s3, 0),
        }
        alone: Latencies = {name: [] for name in probes}
        beside_load: Latencies = {name: [] for name in probes}
        rates = []
        for number in range(rounds):
            _cache_only_volumes(server)
            disk.set_delays(read_ms=LATENCY_MS)
            with _probing(probes, alone):
                time.sleep(seconds / 4)
            # No object is read twice, because the server has a cache of its own.
            gets = _gets(server, range(1 + number, store.rows.uploads, rounds), seconds)
            with _probing(probes, beside_load):
                rates.append(_rates(disk, gets))
            disk.set_delays()
        store.rows.verify(server.s3)
    title = f"Uncached GETs of {store.rows.count:,} objects, with {CLIENTS} clients and reads of {LATENCY_MS} ms"
    return Table(title, ["Measure", "Result", "Target"], [*_rate_rows(rates), *_latency_rows(alone, beside_load)])


def _cache_only_volumes(server: Dulse) -> None:
    """Leaves the catalog as all that a GET reads from the disk."""
    flush(server.directory)
    evict(catalog_path(server).parent)
    for path in server.directory.glob("*.dat"):
        path.read_bytes()


def _gets(server: Dulse, numbers: range, seconds: float) -> Load:
    targets = list(server.s3.links("GET", map(uploaded_path, numbers)))
    return Load(server.s3.address, "GET", targets, UPLOAD_BYTES, CLIENTS, seconds, once=True)


def _rates(disk: SlowDisk, gets: Load) -> tuple[float, float]:
    """GETs and disk reads per second."""
    began, reads_before = time.monotonic(), disk.reads()
    responses = send(gets)
    seconds = time.monotonic() - began
    return responses / seconds, (disk.reads() - reads_before) / seconds


def _require_liveness(server: Dulse) -> None:
    if (status := request(server.s3.address, "GET", "/healthz")[0]) != 200:
        raise ScriptError(f"/healthz returned {status}")


@contextlib.contextmanager
def _probing(probes: dict[str, Callable[[], None]], latencies: Latencies) -> Iterator[None]:
    """Each probe is timed at least once, after a call that caches what it reads."""

    def time_probe(name: str) -> None:
        began = time.monotonic()
        probes[name]()
        latencies[name].append((time.monotonic() - began) * 1e3)

    for name, probe in probes.items():
        probe()
        time_probe(name)
    with Background(PROBE_PAUSE_S, *(partial(time_probe, name) for name in probes)):
        yield


def _rate_rows(rates: Sequence[tuple[float, float]]) -> Iterator[list[str]]:
    # Little's law. A read takes a little longer than the delay, so this is a lower bound.
    at_a_time = [reads * LATENCY_MS / 1e3 for _, reads in rates]
    is_met = statistics.median(at_a_time) >= MIN_READS_AT_A_TIME
    yield ["Disk reads at a time", spread(at_a_time, 1), verdict(f"at least {MIN_READS_AT_A_TIME}", is_met)]
    yield ["GETs per second", spread([gets for gets, _ in rates], 0), ""]
    yield ["Disk reads for each GET", spread([reads / gets for gets, reads in rates], 2), ""]


def _latency_rows(alone: Latencies, beside_load: Latencies) -> Iterator[list[str]]:
    for name in alone:
        for label, latencies in (("alone", sorted(alone[name])), ("beside them", sorted(beside_load[name]))):
            median, p99 = statistics.median(latencies), latencies[len(latencies) * 99 // 100]
            yield [f"{name} {label}: median and p99, ms", f"{median:.1f}, {p99:.1f}", ""]
