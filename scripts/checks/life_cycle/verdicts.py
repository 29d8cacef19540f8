"""Compares what the masters report with what happens to real requests."""

import http.client
import random
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from file_ledger import Api, Ledger, RequestFailed, Violation
from operated_cluster import OperatedCluster
from process import ScriptError
from servers import get_json

PROBE_BYTES = 1000
ROUND_PAUSE_S = 0.5
# A state counts as settled once it was seen so many times in a row.
SETTLED_ROUNDS = 3
# Reports lag by a few heartbeats. A verdict that requests contradict for longer is false.
CONTRADICTION_LIMIT_S = 20
# Earlier feature levels report tolerance only under `erasure_coding`.
TOLERANCE_LEVEL = 3


@dataclass(frozen=True)
class Tolerance:
    """Further losses after which every volume is still readable, and the masters still have a quorum."""

    servers: int | None
    masters: int


@dataclass(frozen=True)
class Report:
    """One master's `/cluster/health`."""

    verdict: str
    findings: dict[str, str]
    tolerance: Tolerance
    live_servers: int
    masters: int

    @staticmethod
    def parse(health: Any) -> "Report":
        if health["feature_level"] < TOLERANCE_LEVEL:
            coding = health["erasure_coding"]
            tolerance = Tolerance(coding["tolerated_failures"], coding["tolerated_master_failures"])
        elif (stated := health.get("tolerance")) is None:
            raise Violation("/cluster/health has no field `tolerance`")
        elif stated["servers"] == stated["disks"] == stated["machines"]:
            tolerance = Tolerance(stated["servers"], stated["masters"])
        else:
            raise Violation(f"each server has one disk and one machine, but the tolerance is {stated}")
        findings = {finding["code"]: finding["sentence"] for finding in health["findings"]}
        live_servers = sum(server["is_alive"] for server in health["servers"])
        return Report(health["verdict"], findings, tolerance, live_servers, len(health["masters"]))

    def is_full(self) -> bool:
        return self.verdict == "unavailable" and "FULL" in self.findings

    def has_only(self, *codes: str) -> bool:
        return set(self.findings) <= set(codes)


@dataclass(frozen=True)
class Observation:
    """The report of every running master, and the errors of the requests that were sent right afterwards."""

    reports: dict[str, Report]
    upload_errors: list[str]
    read_errors: list[str]
    delete_errors: list[str]

    def common_report(self) -> Report | None:
        """None if the masters disagree."""
        reports = list(self.reports.values())
        return reports[0] if len({(report.verdict, report.tolerance) for report in reports}) == 1 else None

    def contradiction(self) -> str | None:
        reports = self.reports.values()
        if self.common_report() is None:
            return "the masters disagree"
        errors = self.upload_errors or self.read_errors or self.delete_errors
        if errors and any(report.verdict == "healthy" for report in reports):
            return "the verdict is healthy, but requests fail"
        if (self.upload_errors or self.read_errors) and any(report.verdict == "at_risk" for report in reports):
            return "the verdict is at_risk, but uploads or reads fail"
        if not self.upload_errors and any(report.is_full() for report in reports):
            return "the cluster is reported as full, but takes uploads"
        return None

    def __str__(self) -> str:
        lines = [f"master {address}: {report}" for address, report in self.reports.items()]
        errors = [*self.upload_errors, *self.read_errors, *self.delete_errors]
        lines += [f"failed: {error}" for error in errors] or ["all requests succeeded"]
        return "\n  ".join(["", *lines])


class Observer:
    def __init__(self, cluster: OperatedCluster, ledger: Ledger, apis: Sequence[Api]) -> None:
        self.cluster, self.ledger, self.apis = cluster, ledger, apis

    def settle(self, goal: str, is_reached: Callable[[Observation, Report], bool], limit_s: float) -> Report:
        """Waits until the masters agree on a true report that reaches the goal. Fails early if they keep erring."""
        began = last_true = time.monotonic()
        rounds, last = 0, ""
        while time.monotonic() - began < limit_s:
            if crashes := self.cluster.crashes():
                raise ScriptError("; ".join(crashes))
            observed_at = time.monotonic()
            try:
                seen = self._observe()
            except (OSError, http.client.HTTPException, ScriptError) as error:
                rounds, last, last_true = 0, f"\n  a master does not respond: {error!r}", time.monotonic()
            else:
                report, contradiction, last = seen.common_report(), seen.contradiction(), str(seen)
                if contradiction is None:
                    last_true = time.monotonic()
                elif observed_at - last_true > CONTRADICTION_LIMIT_S:
                    raise Violation(f"for {CONTRADICTION_LIMIT_S} s, {contradiction}:{seen}")
                rounds = rounds + 1 if report and not contradiction and is_reached(seen, report) else 0
                if report and rounds == SETTLED_ROUNDS:
                    return report
            time.sleep(ROUND_PAUSE_S)
        raise ScriptError(f"not within {limit_s} s: {goal}{last}")

    def _observe(self) -> Observation:
        healths = {master: get_json(master, "/cluster/health", timeout=10) for master in self.cluster.masters()}
        seen = Observation({master: Report.parse(health) for master, health in healths.items()}, [], [], [])
        for api in self.apis:
            self._probe(api, seen)
        return seen

    def _probe(self, api: Api, seen: Observation) -> None:
        """Uploads a file, and reads and deletes older ones, which may be in any volume."""
        try:
            self.ledger.upload(api, PROBE_BYTES)
        except RequestFailed as error:
            seen.upload_errors.append(str(error))
        if not (files := [file for file in self.ledger.stored() if file.api is api]):
            return
        try:
            self.ledger.read(random.choice(files))
        except RequestFailed as error:
            seen.read_errors.append(str(error))
        # A small one, so that a full cluster stays full.
        smallest = min(file.size_bytes for file in files)
        try:
            self.ledger.delete(random.choice([file for file in files if file.size_bytes == smallest]))
        except RequestFailed as error:
            seen.delete_errors.append(str(error))
