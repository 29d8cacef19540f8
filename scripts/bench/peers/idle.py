"""What servers with a bucket and an object use while they get no requests. All systems share the same window.

A page counts as written each time that it becomes dirty. So the write-backs that other workloads force can raise the
bytes of a system that does not sync by itself.
"""

import contextlib
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import ClassVar

from results import LABELS, Case, Figure, Round
from schedule import FAILURES, Schedule
from store import Store
from systems import DulseStore

from servers import say

IDLE_CPU = Case("idle", 3, "", 0)
IDLE_WRITES = Case("idle-writes", 3, "", 0)
IDLE_DISKS = Case("idle-disks", 1, "", 0)
SETTLE_S, CPU_WINDOW_S = 45, 20


class IdleDulse(DulseStore):
    """Runs with the default settings, because scrubs are part of what an idle server does."""

    FLAGS: ClassVar[Sequence[str]] = ()


class ThreeDiskDulse(IdleDulse):
    DISKS = 3


@contextlib.contextmanager
def watching_idle_servers(schedule: Schedule, kinds: Mapping[str, type[Store]], window_s: float) -> Iterator[None]:
    """Counts written bytes in the background. Leaving the context waits for the end of the window, and then measures
    CPU on the quiet machine. After an error, it does neither.
    """
    cancelled = threading.Event()
    settle_s = min(SETTLE_S, window_s)
    cluster_kinds: dict[str, type[Store]] = {**kinds, "dulse": IdleDulse, "before": IdleDulse}
    disk_kinds = {"dulse": ThreeDiskDulse, "before": ThreeDiskDulse}
    with (
        schedule.deployed(cluster_kinds, [IDLE_WRITES, IDLE_CPU], prefix="idle-") as clusters,
        schedule.deployed(disk_kinds, [IDLE_DISKS], prefix="disks-") as servers,
        ThreadPoolExecutor(2) as background,
    ):
        try:
            counts = [
                background.submit(watch, stores, case, settle_s, window_s, cancelled)
                for stores, case in ((clusters, IDLE_WRITES), (servers, IDLE_DISKS))
            ]
            say(f"the count of idle writes ends in {settle_s + window_s:g} s")
            yield
            for count in counts:
                schedule.results.figures.extend(count.result())
            _measure_cpu(schedule, clusters, min(CPU_WINDOW_S, window_s))
        finally:
            cancelled.set()


def _measure_cpu(schedule: Schedule, stores: Sequence[Store], window_s: float) -> None:
    schedule.results.figures.extend(watch(stores, IDLE_CPU, 0, window_s, threading.Event()))
    for store in stores:
        if schedule.profile_directory and store.name == "dulse" and not store.has_exited():
            with schedule.profiler(store, IDLE_CPU):
                time.sleep(window_s)


def watch(
    stores: Sequence[Store], case: Case, settle_s: float, window_s: float, cancelled: threading.Event
) -> list[Figure]:
    """Each figure has the CPU of all servers of a store, and the bytes of the server that wrote most."""
    figures = {store: Figure(store.name, case) for store in stores}
    if not stores or cancelled.wait(settle_s):
        return []
    started, at_start = time.monotonic(), {store: _usage(store, figure) for store, figure in figures.items()}
    if cancelled.wait(window_s):
        return []
    seconds = time.monotonic() - started
    for store, figure in figures.items():
        if (first := at_start[store]) and (last := _usage(store, figure)):
            cpu_s = last[0] - first[0]
            written = [now - start for now, start in zip(last[1], first[1], strict=True)]
            peak_bytes = store.peak_bytes()
            figure.rounds.append(Round(0, seconds, cpu_s, 0, 0, peak_bytes, [], disk_written_bytes=max(written)))
            say(f"{case}: {LABELS[store.name]}: {cpu_s:.3f} s of CPU and {written} bytes written in {seconds:.0f} s")
    return list(figures.values())


def _usage(store: Store, figure: Figure) -> tuple[float, list[int]] | None:
    """CPU seconds so far, and the bytes that each server has written. A failure invalidates the figure."""
    try:
        return store.cpu_seconds(), store.io_counters("write_bytes")
    except FAILURES as error:
        figure.errors.append(str(error))
        return None
