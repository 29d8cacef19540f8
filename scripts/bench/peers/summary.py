"""The figures that summarise a run."""

from dataclasses import dataclass

from beside_large import FETCH_CASE, SUBMIT_CASE
from cold_ranges import RANGE_BYTES
from counted_uploads import TLS_CASE
from idle import IDLE_CPU, IDLE_DISKS, IDLE_WRITES
from idle_replicas import IDLE_EMPTY, IDLE_REPLICAS
from metadata_requests import DELETE_CASE, HEAD_CASE, LIST_CASE, VERSIONS_CASE
from part_reads import FEW_PARTS, POSITIONS, parts_case
from real_files import files_case
from results import FILE_KINDS, KIB, MIB, Case, Metric, Results
from scrub_reads import SCRUB_CASE
from slow_syncs import SLOW_CASES
from standalone_gateways import LEADER_CASE, RAFT_CASE
from website_pages import ANONYMOUS_CASE, PAGE_CASE

UNITS: dict[Metric, str] = {
    "read_per_byte": "Disk bytes read per byte",
    "cpu_us": "CPU per request (µs)",
    "efficiency": "Requests per CPU second",
    "mib_per_second": "MiB/s",
    "serial_ms": "Mean latency (ms)",
    "peak_mib": "Peak memory (MiB)",
    "core_percent": "CPU (% of a core)",
    "mb_per_day": "MB written per day",
    "raft_entries": "Raft entries",
    "stored_per_byte": "Bytes on disk per byte",
    "p99_ms": "p99 latency (ms)",
}


@dataclass(frozen=True)
class Headline:
    case: Case
    metric: Metric
    # The case whose figure divides this one's, and its name in the unit.
    over: tuple[Case, str] | None = None

    def unit(self) -> str:
        return UNITS[self.metric] + (f", over {self.over[1]}" if self.over else "")

    def was_measured(self, results: Results, system: str) -> bool:
        has_divisor = not self.over or results.find(system, self.over[0])
        return bool(results.find(system, self.case) and has_divisor)

    def value(self, results: Results, system: str) -> float | None:
        value = results.value(system, self.case, self.metric)
        divisor = results.value(system, self.over[0], self.metric) if self.over else 1
        return value / divisor if value is not None and divisor else None


def _of(workload: str, operation: str, size_bytes: int, *metrics: Metric) -> list[Headline]:
    return [Headline(Case(workload, 1, operation, size_bytes), metric) for metric in metrics]


FILE_FIGURES: list[tuple[str, Metric]] = [("PUT", "stored_per_byte"), ("PUT", "cpu_us"), ("GET", "cpu_us")]
HEADLINES = [
    *(
        Headline(Case("submit", servers, operation, size), "efficiency")
        for servers in (3, 1)
        for operation in ("PUT", "GET")
        for size in (KIB, 128 * KIB)
    ),
    *(Headline(Case("s3", 3, verb, size), "efficiency") for size in (KIB, 16 * MIB) for verb in ("PUT", "GET")),
    *_of("range", "GET", RANGE_BYTES, "read_per_byte", "cpu_us"),
    *_of("range-multipart", "GET", RANGE_BYTES, "read_per_byte", "cpu_us"),
    *_of("fid-range", "GET", RANGE_BYTES, "read_per_byte", "cpu_us"),
    *_of("s3", "PUT", MIB, "efficiency"),
    *_of("s3", "PUT", 16 * MIB, "efficiency"),
    *_of("s3", "GET", MIB, "efficiency"),
    *_of("s3", "GET", 16 * MIB, "efficiency", "read_per_byte"),
    *_of("fid-large", "PUT", 64 * MIB, "cpu_us"),
    *_of("fid-large", "GET", 64 * MIB, "cpu_us"),
    *_of("sse", "PUT", 16 * MIB, "mib_per_second"),
    *_of("sse", "GET", 16 * MIB, "mib_per_second"),
    *_of("cold", "GET", 16 * MIB, "mib_per_second", "cpu_us"),
    *_of("single", "PUT", 16 * MIB, "mib_per_second"),
    *_of("single", "GET", 16 * MIB, "mib_per_second"),
    *_of("s3", "GET", KIB, "efficiency"),
    Headline(Case("s3", 3, "PUT", KIB), "cpu_us", over=(Case("s3", 1, "PUT", KIB), "one")),
    Headline(Case("s3", 3, "GET", KIB), "cpu_us", over=(Case("s3", 1, "GET", KIB), "one")),
    *_of("fid", "PUT", KIB, "efficiency"),
    *_of("fid", "GET", KIB, "cpu_us"),
    *(Headline(Case("lone", 3, verb, KIB), metric) for verb in ("PUT", "GET") for metric in ("cpu_us", "serial_ms")),
    *(Headline(case, "serial_ms") for case in SLOW_CASES),
    Headline(TLS_CASE, "efficiency"),
    Headline(PAGE_CASE, "cpu_us"),
    Headline(PAGE_CASE, "cpu_us", over=(ANONYMOUS_CASE, "an anonymous S3 GET")),
    *(Headline(case, "cpu_us") for case in (LIST_CASE, HEAD_CASE, DELETE_CASE)),
    *(Headline(case, "cpu_us") for case in (LEADER_CASE, RAFT_CASE)),
    *(
        Headline(files_case(api, kind, operation), metric)
        for api in ("submit", "s3")
        for operation, metric in FILE_FIGURES
        for kind in FILE_KINDS
    ),
    *(Headline(case, "p99_ms") for case in (FETCH_CASE, SUBMIT_CASE)),
    Headline(VERSIONS_CASE, "raft_entries"),
    Headline(SCRUB_CASE, "read_per_byte"),
    Headline(IDLE_WRITES, "mb_per_day"),
    Headline(IDLE_DISKS, "mb_per_day"),
    *(Headline(case, "core_percent") for case in (IDLE_CPU, IDLE_EMPTY, IDLE_REPLICAS)),
    Headline(IDLE_REPLICAS, "core_percent", over=(IDLE_EMPTY, "twelve empty disks")),
]


def all_headlines(results: Results) -> list[Headline]:
    headlines = list(HEADLINES)
    for position in POSITIONS:
        few_parts = (parts_case(position, FEW_PARTS), f"{FEW_PARTS} parts")
        headlines.append(Headline(parts_case(position, results.parts), "cpu_us", over=few_parts))
    return headlines
