"""Measures the time that the servers have had to react, which on a busy machine is less than the time that passes."""

import time
from pathlib import Path

from operator_site import Site

ROUND_PAUSE_S = 1
# The most that one round counts for, in case the whole machine has stalled.
LONGEST_ROUND_S = 3
# The least share of a round that counts, so that every wait ends.
LEAST_SHARE = 0.1


class Stopwatch:
    """A round counts without the time that the servers' threads have waited for a processor."""

    def __init__(self, site: Site, least_share: float = LEAST_SHARE) -> None:
        self.site, self.least_share, self.elapsed_s = site, least_share, 0.0
        self._last, self._delays_s = time.monotonic(), _run_delays_s(site)
        # Of the last round, by the thread that waited longest.
        self.waiting_share = 0.0

    def pause(self, pause_s: float = ROUND_PAUSE_S) -> None:
        time.sleep(pause_s)
        now, delays_s = time.monotonic(), _run_delays_s(self.site)
        longest_s = max((it - self._delays_s.get(thread, 0) for thread, it in delays_s.items()), default=0)
        self.waiting_share = longest_s / (now - self._last)
        # A request waits for a thread at each end.
        share = max(1 - 2 * self.waiting_share, self.least_share)
        self.elapsed_s += share * min(now - self._last, LONGEST_ROUND_S)
        self._last, self._delays_s = now, delays_s


def _run_delays_s(site: Site) -> dict[str, float]:
    """How long each thread has been runnable without running."""
    delays_s = {}
    for process in (node.process for node in site.nodes if node.process and node.is_running):
        try:
            for thread in Path(f"/proc/{process.pid}/task").iterdir():
                delays_s[thread.name] = int((thread / "schedstat").read_bytes().split()[1]) / 1e9
        except OSError:
            # The thread has ended, or the kernel keeps no such statistics.
            continue
    return delays_s
