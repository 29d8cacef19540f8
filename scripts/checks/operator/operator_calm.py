"""The oracle for ordinary events: no alarm, health without a command, and no failed request that could be served.

Whether a request could be served follows from what the check has done to the servers, never from what they claim.
"""

import math
import threading
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Literal

from operator_claims import Finding, status_of
from operator_nodes import Node
from operator_oracle import are_healthy, audit
from operator_site import CONSENT_FLAGS, Site
from operator_stopwatch import Stopwatch
from operator_traffic import Request, Traffic

from seeds import Violation

HEALTH_LIMIT_S = 60
WATCH_PAUSE_S = 0.7
# A thread that waits for a processor for this share of a round hardly runs, and others may give up on its server.
STARVED_SHARE = 0.8
# They notice only after their timeouts.
STARVATION_ECHO_S = 3
# The masters learn that a volume server has woken only from its next heartbeat.
REJOIN_S = 1.5
# Findings that say that data, a directory or a clock is wrong. No ordinary event makes one true.
ALARM_CODES = {
    *("MASTERS_LOST", "MASTER_STRAY", "MASTER_REMOVED", "CATALOG_DAMAGED", "CONTRADICTION", "CLOCKS_APART"),
    *("SERVER_COPY", "SERVER_OTHER_CLUSTER", "SERVER_FLAPPING", "DIRECTORY_FAILED", "DISK_FAILED"),
    *("VOLUME_MISSING", "VOLUME_CORRUPT", "VOLUME_DAMAGED", "VOLUME_FAILED", "VOLUME_NOT_SERVED", "VOLUME_STALE"),
    *("VOLUME_DIVERGED", "REPLICA_UNASSIGNED", "REPLICA_SET_ASIDE"),
    *("S3_CATALOG_OUTDATED", "S3_CLOCK_UNCONFIRMED", "S3_DATA_LOST"),
}
SLOW_DISK_CODES = {"DISK_STALLED", "SLOW_SYNCS"}
UNKNOWN_COMMIT = "the outcome of the S3 catalog transaction is unknown"
STARVED = "on a starved machine"
SHOWN_FAILURES = 6
# Slower requests are logged.
NOTABLE_LATENCY_S = 3

# A server is down while it is paused, and from the signal that stops it until it is ready again. It is silenced
# too if it had no chance to hand over its work, and missed if a master has run meanwhile.
State = Literal["down", "silenced", "missed", "draining", "slow"]


@dataclass
class Period:
    node: Node
    state: State
    began: float
    ended: float = math.inf


class Timeline:
    """What the check has done to each server, and when."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self._periods: list[Period] = []
        # The beginning and the end of each round in which the machine was too busy to run a server.
        self.starved_rounds: list[tuple[float, float]] = []

    @contextmanager
    def period(self, state: State, *nodes: Node) -> Iterator[None]:
        periods = [Period(node, state, time.monotonic()) for node in nodes]
        self._periods += periods
        yield
        for period in periods:
            period.ended = time.monotonic()

    def nodes(self, state: State, began: float, ended: float) -> set[Node]:
        """The nodes that were in this state at any time between the two."""
        return {it.node for it in self._periods if it.state == state and it.began <= ended and began <= it.ended}

    def was_starved(self, began: float, ended: float) -> bool:
        return any(first <= ended and began <= last + STARVATION_ECHO_S for first, last in self.starved_rounds)

    def is_up(self, node: Node) -> bool:
        return node.is_running and node not in self.nodes("down", time.monotonic(), math.inf)

    def could_serve(self, request: Request) -> bool:
        """Each event begins in a healthy cluster, so every file has all its replicas."""
        down = self.nodes("down", request.began, request.ended)
        masters = set(self.site.masters())
        servers = set(self.site.volume_servers())
        if request.target in down or 2 * len(masters - down) <= len(masters):
            return False
        down |= self.nodes("missed", request.began - REJOIN_S, request.ended)
        if request.stores_data:
            draining = self.nodes("draining", request.began, request.ended)
            return self.site.has_room(servers - down - draining)
        return len(servers & down) < self.site.promised_replicas


class Watcher:
    """Reads the status of each master in turn while the context is open, as a monitoring system would."""

    def __init__(self, site: Site, timeline: Timeline) -> None:
        self.site = site
        self.timeline = timeline
        # The first finding with each code since the cluster was last judged.
        self.findings: dict[str, Finding] = {}
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._watch)

    def __enter__(self) -> Watcher:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._thread.join()

    def await_round(self) -> None:
        """Waits until it has seen how busy the machine was."""
        time.sleep(2 * WATCH_PAUSE_S)

    def _watch(self) -> None:
        rounds = 0
        last = set[str]()
        stopwatch = Stopwatch(self.site)
        began = time.monotonic()
        while not self._is_over.is_set():
            rounds += 1
            stopwatch.pause(WATCH_PAUSE_S)
            if stopwatch.waiting_share >= STARVED_SHARE:
                self.timeline.starved_rounds.append((began, time.monotonic()))
            began = time.monotonic()
            masters = list(filter(self.timeline.is_up, self.site.masters()))
            if masters and (status := status_of(masters[rounds % len(masters)].master_address)):
                for finding in status.findings:
                    self.findings.setdefault(finding.code, finding)
                    if finding.code not in last:
                        self.site.log("findings.log", str(finding))
                last = {finding.code for finding in status.findings}


class Judge:
    def __init__(self, site: Site, timeline: Timeline, traffic: Traffic, watcher: Watcher) -> None:
        self.site = site
        self.timeline = timeline
        self.traffic = traffic
        self.watcher = watcher
        self._since = time.monotonic()

    def require_calm(self) -> None:
        """Call when an event is over. Raises one Violation for all that it has caused."""
        found = _lasting_findings(self.site)
        requests = self.traffic.collect()
        if any(request.failure for request in requests):
            self.watcher.await_round()
        found |= self._failures(requests)
        found |= self.alarms()
        self._since = time.monotonic()
        if found:
            raise Violation(" + ".join(sorted(found)), "\n".join(found.values()))
        audit(self.site)

    def could_serve(self, request: Request) -> bool:
        return self.timeline.could_serve(request)

    def _failures(self, requests: Iterable[Request]) -> dict[str, str]:
        failed = []
        for request in requests:
            excuse = self._excuse(request)
            self.site.counts[f"requests {excuse or 'that could be served'}"] += 1
            if request.failure and excuse == STARVED:
                self.site.counts[f"failures {STARVED}"] += 1
            if request.failure or request.ended - request.began > NOTABLE_LATENCY_S:
                self.site.log("requests.log", f"{self._describe(request)} {f'({excuse})' if excuse else ''}")
            if request.failure and not excuse:
                failed.append(request)
        if not failed:
            return {}
        counts = ", ".join(f"{count} × {name}" for name, count in Counter(it.name for it in failed).items())
        return {"request-fails": "\n".join([f"failed: {counts}", *map(self._describe, failed[:SHOWN_FAILURES])])}

    def _excuse(self, request: Request) -> str | None:
        timeline = self.timeline
        if request.is_wrong:
            return None
        if not self.could_serve(request):
            return "without enough running servers"
        # A silenced leader may have committed it, and S3 promises never to apply a write twice.
        silenced = timeline.nodes("silenced", request.began, request.ended)
        if UNKNOWN_COMMIT in (request.failure or "") and any(node.has_master for node in silenced):
            return "whose commit was cut off with the leader"
        return STARVED if timeline.was_starved(request.began, request.ended) else None

    def _describe(self, request: Request) -> str:
        times = f"from {request.began - self.site.began:.1f} to {request.ended - self.site.began:.1f} s"
        return f"{request.name} at {request.target}, {times}: {request.failure or 'served'}"

    def alarms(self) -> dict[str, str]:
        findings = self.watcher.findings
        self.watcher.findings = {}
        # The syncs of a starved machine wait too.
        was_slow = self.timeline.nodes("slow", self._since, math.inf) or self.timeline.was_starved(
            self._since, math.inf
        )
        false_codes = ALARM_CODES if was_slow else ALARM_CODES | SLOW_DISK_CODES
        alarms = [
            str(finding)
            for finding in findings.values()
            if finding.code in false_codes or any(flag in line for line in finding.commands for flag in CONSENT_FLAGS)
        ]
        return {"false-alarm": "\n".join(alarms)} if alarms else {}


def await_health(site: Site) -> None:
    """Raises Violation unless the cluster becomes healthy without a command."""
    for kind, detail in _lasting_findings(site).items():
        raise Violation(kind, detail)


def _lasting_findings(site: Site) -> dict[str, str]:
    """Waits until the cluster is healthy. Returns what keeps it from that, by the kind of violation."""
    stopwatch = Stopwatch(site)
    while True:
        if ended := [node for node in site.nodes if not node.is_running]:
            return {"server-exits": f"{ended[0]} has exited with {ended[0].exit_code}:\n{ended[0].log_tail(5)}"}
        statuses = {node: it for node in site.masters() if (it := status_of(node.master_address))}
        if len(statuses) == len(site.masters()) and are_healthy(statuses):
            return {}
        if stopwatch.elapsed_s > HEALTH_LIMIT_S:
            findings = {str(finding) for status in statuses.values() for finding in status.findings}
            return {"needs-operator": f"after {HEALTH_LIMIT_S} s: {'; '.join(findings) or 'a master is silent'}"}
        stopwatch.pause()
