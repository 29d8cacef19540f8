"""What a run measured, and its JSON form. A figure with an error in any round has no value."""

import json
import statistics
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Literal, NamedTuple, Self

KIB, MIB = 1 << 10, 1 << 20
PHOTO_BYTES = 3 * MIB
LABELS = {
    "dulse": "dulse",
    "before": "dulse (before)",
    "seaweedfs": "SeaweedFS",
    "minio": "MinIO",
    "garage": "Garage",
    "garage-sync": "Garage (syncs on)",
}
SECONDS_PER_DAY = 86_400

Metric = Literal[
    "throughput",
    "cpu_us",
    "efficiency",
    "deferred_share",
    "p99_ms",
    "peak_mib",
    "mib_per_second",
    "serial_ms",
    "read_per_byte",
    "core_percent",
    "mb_per_day",
    "raft_entries",
    "stored_per_byte",
]
FILE_KINDS = {"text": "source text", "tables": "tables and logs", "programs": "programs", "pictures": "pictures"}
# What sets a workload's requests apart from others of their operation and size.
CONDITIONS = {
    "single": "one connection",
    "sse": "SSE-S3",
    "cold": "cold",
    "range": "cold range of a single PUT",
    "range-multipart": "cold range of a multipart upload",
    "fid-range": "cold range",
    "lone": "three servers, one connection",
    "slow-sync": "three servers, one connection, slow syncs",
    "slow-journal": "three servers, one connection, slow syncs with a journal",
    "seeks": "three servers, one connection, hard disks",
    "seeks-master-dir": "three servers, one connection, hard disks and --master-dir",
    "tls": "three servers, TLS",
    "website": "website port",
    "anonymous": "anonymous",
    "gateways": "standalone gateways, the leader's CPU",
    "gateways-raft": "standalone gateways, the CPU of the leader's Raft threads",
    "gateways-overload": "overloaded standalone gateways, the leader's CPU",
    "versions": "five of each key, with a lifecycle rule",
    "beside-large": "beside a PUT of 200 MiB",
    "submit-hard-disk": "/submit beside one of 200 MiB, on a hard disk",
    **{f"{api}-{kind}": label for api in ("submit", "s3") for kind, label in FILE_KINDS.items()},
}
IDLE_SUBJECTS = {
    "idle": "three servers",
    "idle-writes": "the busiest of three servers",
    "idle-disks": "one server with three disks",
    "idle-replicas": "twelve disks with replicas",
    "idle-empty": "twelve empty disks",
}


def size_label(size_bytes: int) -> str:
    return f"{size_bytes // MIB} MiB" if size_bytes % MIB == 0 else f"{size_bytes // KIB} KiB"


def servers_label(servers: int) -> str:
    return "one server" if servers == 1 else "three servers"


class Case(NamedTuple):
    workload: str
    servers: int
    operation: str
    size_bytes: int

    @property
    def is_s3(self) -> bool:
        return not self.workload.startswith(("fid", "submit"))

    @property
    def is_idle(self) -> bool:
        return self.workload.startswith("idle")

    @property
    def request(self) -> str:
        """The operation, with its size if it transfers objects."""
        return f"{self.operation} {size_label(self.size_bytes)}" if self.size_bytes else self.operation

    def __str__(self) -> str:
        if self.workload in ("submit", "submit-reconnect"):
            request = "/submit" if self.operation == "PUT" else "GET of a fileUrl"
            connections = "" if self.workload == "submit" else ", a connection for each"
            return f"{request} {size_label(self.size_bytes)}, {servers_label(self.servers)}{connections}"
        if self.is_idle:
            return f"Idle, {IDLE_SUBJECTS[self.workload]}"
        if self.workload == "scrub":
            return f"Scrub of objects of {size_label(self.size_bytes)}"
        condition = CONDITIONS.get(self.workload, servers_label(self.servers))
        return f"{'S3' if self.is_s3 else 'fid'} {self.request}, {condition}"


@dataclass
class Round:
    requests: int
    seconds: float
    # Includes deferred_cpu_seconds, which the servers used after the last response.
    cpu_seconds: float
    deferred_cpu_seconds: float
    p99_ms: float
    peak_bytes: int
    errors: list[str]
    # Of the objects of this size, the bytes on the fullest server over those on the emptiest.
    imbalance: float | None = None
    payload_bytes: int = 0
    disk_read_bytes: int = 0
    disk_written_bytes: int = 0
    raft_entries: int = 0
    # How much the data directory grew.
    stored_bytes: int = 0

    def value(self, metric: Metric) -> float:
        # An idle round has no requests, and may use no CPU.
        if metric == "core_percent":
            return 100 * self.cpu_seconds / self.seconds
        if metric == "mb_per_day":
            return self.disk_written_bytes / 1e6 / self.seconds * SECONDS_PER_DAY
        return {
            "throughput": self.requests / self.seconds,
            "cpu_us": self.cpu_seconds / self.requests * 1e6,
            "efficiency": self.requests / self.cpu_seconds,
            "deferred_share": self.deferred_cpu_seconds / self.cpu_seconds,
            "p99_ms": self.p99_ms,
            "peak_mib": self.peak_bytes / MIB,
            "mib_per_second": self.payload_bytes / MIB / self.seconds,
            # On one connection, this is the mean latency.
            "serial_ms": self.seconds / self.requests * 1e3,
            "read_per_byte": self.disk_read_bytes / max(self.payload_bytes, 1),
            "stored_per_byte": self.stored_bytes / max(self.payload_bytes, 1),
            "raft_entries": self.raft_entries / self.requests,
        }[metric]


@dataclass
class Figure:
    system: str
    case: Case
    rounds: list[Round] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)

    def value(self, metric: Metric) -> float | None:
        """The median of the rounds, or the maximum for peak memory. None if invalid."""
        if self.errors or not self.rounds:
            return None
        values = [each.value(metric) for each in self.rounds]
        return max(values) if metric == "peak_mib" else statistics.median(values)


@dataclass
class SystemInfo:
    version: str
    sync: str
    redundancy: str
    # CPU of the S3 deployments inside and outside the rounds: the latter bounds what the rounds miss.
    counted_cpu_seconds: float = 0
    background_cpu_seconds: float = 0


@dataclass
class Results:
    machine: str
    seconds: float
    rounds: int
    systems: dict[str, SystemInfo]
    figures: list[Figure] = field(default_factory=list)
    duration_seconds: float = 0
    # The number of parts of the larger object in the workload `parts`.
    parts: int = 0

    def add(self, system: str, case: Case) -> Figure:
        self.figures.append(Figure(system, case))
        return self.figures[-1]

    def find(self, system: str, case: Case) -> Figure | None:
        return next((each for each in self.figures if (each.system, each.case) == (system, case)), None)

    def value(self, system: str, case: Case, metric: Metric) -> float | None:
        figure = self.find(system, case)
        return figure.value(metric) if figure else None

    def under_load(self) -> list[Figure]:
        """The figures that have requests."""
        return [figure for figure in self.figures if not figure.case.is_idle]

    def save(self, path: Path) -> None:
        path.write_text(json.dumps(asdict(self), indent=1) + "\n")

    @classmethod
    def load(cls, path: Path) -> Self:
        saved = json.loads(path.read_text())
        saved["systems"] = {name: SystemInfo(**info) for name, info in saved["systems"].items()}
        saved["figures"] = [
            Figure(each["system"], Case(*each["case"]), [Round(**one) for one in each["rounds"]], each["errors"])
            for each in saved["figures"]
        ]
        return cls(**saved)
