"""What servers with a bucket and an object use while they get no requests. All systems share the same window.

A page counts as written each time that it becomes dirty. So the write-backs that other workloads force can raise the
bytes of a system that does not sync by itself.
"""

import contextlib
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from results import LABELS, Case, Figure, Round
from schedule import FAILURES, Schedule
from store import Store

from servers import say

IDLE_WRITES, IDLE_CPU = Case("idle", 1, "", 0), Case("idle", 3, "", 0)
SETTLE_S, CPU_WINDOW_S = 45, 20


def measure_idle_cpu(schedule: Schedule, kinds: Mapping[str, type[Store]], longest_wait_s: float) -> None:
    window_s = min(CPU_WINDOW_S, longest_wait_s)
    with schedule.deployed(kinds, [IDLE_CPU]) as stores:
        schedule.results.figures += _watch(stores, IDLE_CPU, min(SETTLE_S, longest_wait_s), window_s, threading.Event())
        for store in stores:
            if schedule.profile_directory and store.name == "dulse" and not store.has_exited():
                with schedule.profiler(store, IDLE_CPU):
                    time.sleep(window_s)


@contextlib.contextmanager
def counting_idle_writes(schedule: Schedule, kinds: Mapping[str, type[Store]], window_s: float) -> Iterator[None]:
    """Counts in the background. Leaving the context waits for the end of the window, except after an error."""
    cancelled, settle_s = threading.Event(), min(SETTLE_S, window_s)
    with schedule.deployed(kinds, [IDLE_WRITES], prefix="idle-") as stores, ThreadPoolExecutor(1) as background:
        try:
            figures = background.submit(_watch, stores, IDLE_WRITES, settle_s, window_s, cancelled)
            say(f"{IDLE_WRITES}: the count ends in {settle_s + window_s:g} s")
            yield
            schedule.results.figures.extend(figures.result())
        finally:
            cancelled.set()


def _watch(
    stores: Sequence[Store], case: Case, settle_s: float, window_s: float, cancelled: threading.Event
) -> list[Figure]:
    figures = {store: Figure(store.name, case) for store in stores}
    if not stores or cancelled.wait(settle_s):
        return []
    started, at_start = time.monotonic(), {store: _usage(store, figure) for store, figure in figures.items()}
    if cancelled.wait(window_s):
        return []
    seconds = time.monotonic() - started
    for store, figure in figures.items():
        if (first := at_start[store]) and (last := _usage(store, figure)):
            cpu_s, written = last[0] - first[0], last[1] - first[1]
            figure.rounds.append(Round(0, seconds, cpu_s, 0, 0, store.peak_bytes(), [], disk_written_bytes=written))
            say(f"{case}: {LABELS[store.name]}: {cpu_s:.3f} s of CPU and {written} bytes written in {seconds:.0f} s")
    return list(figures.values())


def _usage(store: Store, figure: Figure) -> tuple[float, int] | None:
    """CPU seconds and bytes written so far. A failure invalidates the figure."""
    try:
        return store.cpu_seconds(), store.io_bytes()[1]
    except FAILURES as error:
        figure.errors.append(str(error))
        return None
