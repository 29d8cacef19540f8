"""The oracle for planned work: no request fails, `dulse status --check` passes, and no remedy is advised."""

import re
import time
from collections.abc import Iterator
from dataclasses import dataclass

from operator_calm import STARVED, Judge, Timeline, Watcher
from operator_claims import Finding, status_of
from operator_site import Site
from operator_traffic import Request, Traffic

from background import Background
from process import ScriptError

MONITOR_PAUSE_S = 1
USAGE_ERROR = 2
# Words that make planned work sound like a failure, or ask for more servers.
ALARMING_WORDS = re.compile(r"\bat risk\b|\bmissing\b|\brepair|\badd (a|another|more)\b", re.IGNORECASE)


@dataclass(frozen=True)
class Complaint:
    kind: str
    text: str
    began: float
    ended: float


class Monitor(Background):
    """Asks each master in turn whether an operator must act, while the context is open."""

    def __init__(self, site: Site) -> None:
        super().__init__(MONITOR_PAUSE_S, self._look)
        self.site = site
        self._complaints: list[Complaint] = []

    def collect(self) -> list[Complaint]:
        """The complaints since the last call."""
        self.check()
        return [self._complaints.pop(0) for _ in range(len(self._complaints))]

    def _look(self) -> None:
        masters = self.site.masters()
        master = masters[self.site.counts["runs of `status --check`"] % len(masters)].master_address
        self.site.counts["runs of `status --check`"] += 1
        began = time.monotonic()
        found = list(self._objections(master))
        self._complaints += [Complaint(kind, f"{master}: {text}", began, time.monotonic()) for kind, text in found]

    def _objections(self, master: str) -> Iterator[tuple[str, str]]:
        outcome = self.site.dulse("status", "--check", f"--master={master}")
        if outcome.code == USAGE_ERROR:
            raise ScriptError(outcome.output)
        if outcome.code != 0:
            yield "check-fails", f"`dulse status --check` exits with {outcome.code}: {outcome.output}"
        status = status_of(master)
        for finding in filter(_advises_remedy, status.findings if status else ()):
            yield "remedy-advised", str(finding)


def _advises_remedy(finding: Finding) -> bool:
    return not finding.is_in_progress or bool(finding.commands) or bool(ALARMING_WORDS.search(finding.text))


class StrictJudge(Judge):
    """Excuses only what a starved machine has caused, and requests to a server that is being retired."""

    def __init__(self, site: Site, timeline: Timeline, traffic: Traffic, watcher: Watcher, monitor: Monitor) -> None:
        super().__init__(site, timeline, traffic, watcher)
        self.monitor = monitor

    def could_serve(self, request: Request) -> bool:
        return request.target not in self.timeline.nodes("down", request.began, request.ended)

    def alarms(self) -> dict[str, str]:
        found = super().alarms()
        complaints = self.monitor.collect()
        if complaints:
            self.watcher.await_round()
        for complaint in complaints:
            is_excused = self.timeline.was_starved(complaint.began, complaint.ended)
            self.site.log("complaints.log", complaint.text + f" ({STARVED})" * is_excused)
            if is_excused:
                self.site.counts[f"complaints {STARVED}"] += 1
            else:
                found.setdefault(complaint.kind, f"at {complaint.began - self.site.began:.1f} s, {complaint.text}")
        return found
