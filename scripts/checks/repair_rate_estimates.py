"""Compares the time left that the status shows for repairs or moves with the time that they then take."""

import time
from typing import Any

from costs import record_cost
from process import ScriptError

# The part of the work in which the estimates are judged.
FIRST_SHARE, LAST_SHARE = 0.2, 0.8


class Estimates:
    def __init__(self, kind: str) -> None:
        self.kind = kind
        # The time, the bytes left and the seconds left of each status that had work left.
        self.samples: list[tuple[float, int, int | None]] = []

    def note(self, health: Any) -> Any:
        """Records the figures of `/cluster/health`, and returns it."""
        figures = health["pending_copies"][self.kind]
        if figures["copies"]:
            self.samples.append((time.monotonic(), figures["bytes_left"], figures["secs_left"]))
        return health

    def report(self) -> None:
        began, ended = self.samples[0][0], self.samples[-1][0]
        total = max(left for _, left, _ in self.samples)
        judged = [it for it in self.samples if FIRST_SHARE <= 1 - it[1] / total <= LAST_SHARE]
        ratios = [secs / (ended - at) for at, _, secs in judged if secs is not None]
        if not judged or len(ratios) < len(judged):
            raise ScriptError(f"only {len(ratios)} of {len(judged)} statuses had a time left")
        print(f"{self.kind} of {total >> 20} MB took {ended - began:.0f} s. In {len(ratios)} statuses, the time left")
        print(f"was {min(ratios):.2f} to {max(ratios):.2f} times the truth", flush=True)
        record_cost("the largest error of the time left", max(abs(ratio - 1) for ratio in ratios), noise=1)
