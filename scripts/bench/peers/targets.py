"""The performance targets of dulse, and whether a run meets them."""

from dataclasses import dataclass
from operator import ge, le, lt

from results import KIB, LABELS, MIB, Case, Metric, Results, size_label
from uploads import MEMORY_CASE, UPLOADS

RELATIONS = {"at least": ge, "at most": le, "under": lt}


@dataclass(frozen=True)
class Target:
    """A limit on a metric of dulse, or on its ratio to that of `baseline`."""

    title: str
    case: Case
    metric: Metric
    baseline: tuple[str, Case] | None
    relation: str
    limit: float

    def row(self, results: Results) -> list[str]:
        unit = "" if self.baseline else " MiB"
        goal = f"{self.relation} {self.limit:g}{unit}"
        operands = [("dulse", self.case), *([self.baseline] if self.baseline else [])]
        if not all(results.find(*operand) for operand in operands):
            return [self.title, "", goal, "not measured"]
        ours = results.value("dulse", self.case, self.metric)
        theirs = results.value(*self.baseline, self.metric) if self.baseline else 1
        if ours is None or theirs is None:
            return [self.title, "", goal, "invalid"]
        value = ours / theirs
        verdict = "met" if RELATIONS[self.relation](value, self.limit) else "missed"
        return [self.title, f"{value:.2f}" if self.baseline else f"{value:.0f}{unit}", goal, verdict]


def _cluster_cost(operation: str, limit: float) -> Target:
    title = f"S3 {operation} 1 KiB, CPU per request on three servers over one server"
    one, three = (Case("s3", servers, operation, KIB) for servers in (1, 3))
    return Target(title, three, "cpu_us", ("dulse", one), "at most", limit)


def _lead_over(peer: str, operation: str, size_bytes: int, limit: float) -> Target:
    title = f"S3 {operation} {size_label(size_bytes)}, requests per CPU second over {LABELS[peer]}, one server"
    case = Case("s3", 1, operation, size_bytes)
    return Target(title, case, "efficiency", (peer, case), "at least", limit)


_FID_PUT, _FID_GET = Case("fid", 1, "PUT", KIB), Case("fid", 1, "GET", KIB)
TARGETS = [
    _cluster_cost("PUT", 3.5),
    _cluster_cost("GET", 2),
    _lead_over("minio", "PUT", MIB, 1.5),
    _lead_over("minio", "PUT", 16 * MIB, 1.25),
    _lead_over("minio", "GET", MIB, 2.5),
    _lead_over("minio", "GET", 16 * MIB, 1.6),
    _lead_over("garage", "GET", KIB, 2),
    Target(
        "Durable fid PUT 1 KiB on four volumes, requests per CPU second over unsynced SeaweedFS",
        _FID_PUT,
        "efficiency",
        ("seaweedfs", _FID_PUT),
        "at least",
        1.8,
    ),
    Target(
        "Fid GET 1 KiB, CPU per request over the first release",
        _FID_GET,
        "cpu_us",
        ("first-release", _FID_GET),
        "at most",
        1,
    ),
    Target(
        f"Peak memory during {UPLOADS} concurrent {size_label(MEMORY_CASE.size_bytes)} S3 uploads",
        MEMORY_CASE,
        "peak_mib",
        None,
        "under",
        512,
    ),
]
