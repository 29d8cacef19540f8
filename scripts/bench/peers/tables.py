"""The results as Markdown."""

from collections.abc import Iterable, Iterator, Sequence

from clients import FID_CONNECTIONS, FID_VOLUMES, s3_connections
from results import KIB, LABELS, MIB, Case, Figure, Metric, Results, servers_label, size_label
from targets import TARGETS
from uploads import MEMORY_CASE, UPLOADS

FIGURE_COLUMNS = [
    "Request",
    "System",
    "Requests/s",
    "MiB/s",
    "CPU per request (µs)",
    "CPU range (µs)",
    "Deferred CPU",
    "p99 (ms)",
    "Peak memory (MiB)",
]
COMPARED: dict[Metric, str] = {
    "throughput": "Throughput",
    "cpu_us": "CPU per request",
    "p99_ms": "p99 latency",
    "peak_mib": "Peak memory",
}


def markdown(results: Results) -> str:
    return "\n\n".join(_blocks(results))


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def _blocks(results: Results) -> Iterator[str]:
    yield _method(results)
    yield from _systems(results)
    for workload, servers in dict.fromkeys(figure.case[:2] for figure in results.figures):
        figures = [figure for figure in results.figures if figure.case[:2] == (workload, servers)]
        figures.sort(key=lambda each: (each.case.operation == "GET", each.case, list(LABELS).index(each.system)))
        yield f"### {_title(workload, servers)}"
        yield _table(FIGURE_COLUMNS, map(_figure_row, figures))
        yield from _placement(figures)
    if "before" in results.systems and "dulse" in results.systems:
        cases = [figure.case for figure in results.figures if figure.system == "before"]
        yield "### dulse over dulse (before)"
        yield "Higher is better for throughput, and lower for the rest."
        yield _table(["Request", *COMPARED.values()], (_change_row(results, case) for case in cases))
    if invalid := [figure for figure in results.figures if figure.errors]:
        yield "### Invalid figures"
        yield "\n".join(f"- {LABELS[each.system]}, {each.case}: `{'; '.join(each.errors)}`" for each in invalid)
    yield "### Targets"
    yield _table(["Measure", "Result", "Target", "Status"], (target.row(results) for target in TARGETS))


def _method(results: Results) -> str:
    return (
        f"{results.machine}. The run took {results.duration_seconds:.0f} s."
        f" Rounds per figure: {results.rounds}, of up to {results.seconds:g} s plus the requests in flight."
        f" S3 uses presigned URLs and {s3_connections(KIB)} connections, or {s3_connections(MIB)} from 1 MiB."
        " Figures are medians, except for peak memory: the highest sum of the servers' VmHWM, with mapped files."
        " CPU is the user and system time of all servers. It includes the deferred share, used between the last"
        " response and idleness, but not the kernel's writeback threads."
    )


def _systems(results: Results) -> Iterator[str]:
    rows = []
    for name, info in results.systems.items():
        total = info.counted_cpu_seconds + info.background_cpu_seconds
        background = f"{info.background_cpu_seconds / total:.0%}" if total else ""
        rows.append([LABELS[name], info.version, info.sync, info.redundancy, background])
    yield _table(["System", "Version", "Syncs before it acknowledges", "On three servers", "Background CPU"], rows)
    yield "Background CPU is the share of a system's CPU in the S3 workload that no round counts, including idle time."


def _title(workload: str, servers: int) -> str:
    return {
        "s3": f"S3, {servers_label(servers)}",
        "fid": f"Fid API, {FID_VOLUMES} volumes, {FID_CONNECTIONS} connections",
        "memory": f"{UPLOADS} concurrent S3 uploads of {size_label(MEMORY_CASE.size_bytes)}, one round",
    }[workload]


def _figure_row(figure: Figure) -> list[str]:
    labels = [f"{figure.case.operation} {size_label(figure.case.size_bytes)}", LABELS[figure.system]]
    metrics: list[Metric] = ["throughput", "cpu_us", "deferred_share", "p99_ms", "peak_mib"]
    if not (values := [value for metric in metrics if (value := figure.value(metric)) is not None]):
        return labels + ["invalid"] * (len(FIGURE_COLUMNS) - len(labels))
    throughput, cpu_us, deferred, p99_ms, peak_mib = values
    costs = [each.value("cpu_us") for each in figure.rounds]
    return [
        *labels,
        number(throughput),
        number(throughput * figure.case.size_bytes / MIB),
        number(cpu_us),
        f"{number(min(costs))} to {number(max(costs))}",
        f"{deferred:.0%}",
        number(p99_ms),
        number(peak_mib),
    ]


def _placement(figures: Sequence[Figure]) -> Iterator[str]:
    shares: dict[str, dict[int, float]] = {}
    for figure in figures:
        if figure.rounds and (share := figure.rounds[-1].local_share) is not None:
            shares.setdefault(figure.system, {})[figure.case.size_bytes] = share
    if shares:
        sizes = sorted({size for row in shares.values() for size in row})
        yield (
            "Share of the objects with a replica on the server that receives the load. It varies between runs, and"
            " a local replica saves a transfer, so compare figures only at similar shares."
        )
        rows = [[LABELS[name], *(f"{row[s]:.0%}" if s in row else "" for s in sizes)] for name, row in shares.items()]
        yield _table(["System", *map(size_label, sizes)], rows)


def _change_row(results: Results, case: Case) -> list[str]:
    pairs = [(results.value("dulse", case, metric), results.value("before", case, metric)) for metric in COMPARED]
    return [str(case), *(f"{now / before:.2f}" if now and before else "invalid" for now, before in pairs)]


def _table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (columns, *rows)]
    return "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])
