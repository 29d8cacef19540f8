"""The results as Markdown."""

from collections.abc import Iterable, Iterator, Sequence

from clients import MAX_READ_BYTES, fid_connections, s3_connections
from cold_ranges import NEEDLE_BYTES, OBJECT_BYTES
from large_object import PART_BYTES
from results import FILE_KINDS, KIB, LABELS, MIB, Case, Figure, Metric, Results, servers_label, size_label
from summary import Headline, all_headlines

from loop_disks import HARD_DISK_MB_PER_S, LATENCY_MS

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
    "Disk bytes read per byte",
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
    for workload, servers in dict.fromkeys(figure.case[:2] for figure in results.under_load()):
        figures = [figure for figure in results.figures if figure.case[:2] == (workload, servers)]
        figures.sort(key=lambda each: (each.case.operation == "GET", each.case, list(LABELS).index(each.system)))
        yield f"### {_title(workload, servers)}"
        yield table(FIGURE_COLUMNS, map(_figure_row, figures))
        yield from _placement(figures)
    if "before" in results.systems and "dulse" in results.systems and results.under_load():
        cases = [figure.case for figure in results.under_load() if figure.system == "before"]
        yield "### dulse over dulse (before)"
        yield "Higher is better for throughput, and lower for the rest."
        yield table(["Request", *COMPARED.values()], (_change_row(results, case) for case in cases))
    if invalid := [figure for figure in results.figures if figure.errors]:
        yield "### Invalid figures"
        yield "\n".join(f"- {LABELS[each.system]}, {each.case}: `{'; '.join(each.errors)}`" for each in invalid)
    yield from _summary(results)


def _summary(results: Results) -> Iterator[str]:
    headlines = [each for each in all_headlines(results) if each.was_measured(results, "dulse")]
    systems = [name for name in results.systems if any(each.was_measured(results, name) for each in headlines)]
    if headlines:
        ratios = [f"Over {LABELS[name]}" for name in systems if name != "dulse"]
        columns = ["Request", "Measure", *(LABELS[name] for name in systems), *ratios]
        yield "### Summary"
        yield "A ratio is the figure of dulse divided by that of the other system."
        yield table(columns, (_summary_row(results, each, systems) for each in headlines))


def _summary_row(results: Results, headline: Headline, systems: Sequence[str]) -> list[str]:
    ours, figures, ratios = headline.value(results, "dulse"), [], []
    for name in systems:
        value = headline.value(results, name)
        missing = "invalid" if headline.was_measured(results, name) else ""
        figures.append(missing if value is None else number(value))
        if name != "dulse":
            ratios.append(_ratio(ours / value) if ours is not None and value else "")
    return [str(headline.case), headline.unit(), *figures, *ratios]


def _ratio(value: float) -> str:
    return f"{value:.2g}" if value < 0.1 else number(value)


def _method(results: Results) -> str:
    return (
        f"{results.machine}. The run took {results.duration_seconds:.0f} s."
        f" Rounds per figure: {results.rounds}, of up to {results.seconds:g} s plus the requests in flight."
        " On three servers, the load is spread over all of them."
        f" S3 uses presigned URLs and {s3_connections(KIB)} connections, or {s3_connections(MIB)} from 1 MiB."
        f" Unless they are cold, GETs read up to {size_label(MAX_READ_BYTES)} that were read before."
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
    yield table(["System", "Version", "Syncs before it acknowledges", "On three servers", "Background CPU"], rows)
    yield "Background CPU is the share of a system's CPU in the S3 workload that no round counts, including idle time."


def _title(workload: str, servers: int) -> str:
    ranges = f"S3, one connection, cold ranges of {size_label(OBJECT_BYTES)}"
    lone = "S3, one connection, at each of three servers in turn"
    return {
        "submit": f"Uploads to /submit and reads of their fileUrl, {servers_label(servers)}",
        "submit-reconnect": f"/submit and fileUrl, a connection for each request, {servers_label(servers)}",
        "s3": f"S3, {servers_label(servers)}",
        "fid": f"Fid API, {fid_connections(KIB)} connections",
        "fid-large": f"Fid API, {fid_connections(MIB)} connections",
        "fid-range": f"Fid API, one connection, cold ranges of {size_label(NEEDLE_BYTES)}",
        "range": f"{ranges} from a single PUT",
        "range-multipart": f"{ranges} from parts of {size_label(PART_BYTES)}",
        "single": "S3, one connection",
        "sse": "S3 with SSE-S3",
        "cold": "S3, cold objects",
        "lone": lone,
        "slow-sync": f"{lone}, with syncs of {LATENCY_MS} ms",
        "slow-journal": f"{lone}, with flushes of {LATENCY_MS} ms below ext4's journal",
        "seeks": f"{lone}, with flushes and seeks of {LATENCY_MS} ms below ext4's journal",
        "seeks-master-dir": f"{lone}, with such disks for the volumes, and --master-dir in TMPDIR",
        "tls": "S3, three servers, TLS for clients and between servers",
        "website": "Index documents on the website port",
        "anonymous": "The same objects through S3, without a signature",
        "gateways": "S3 at standalone gateways, with the CPU of the Raft leader alone",
        "gateways-raft": "The same, with the CPU of the leader's Raft threads alone",
        "gateways-overload": "The same in an overload, with the CPU of the Raft leader alone",
        **{f"submit-{kind}": f"/submit and fileUrl, one connection, {label}" for kind, label in FILE_KINDS.items()},
        **{f"s3-{kind}": f"S3, one connection, {label}" for kind, label in FILE_KINDS.items()},
        "beside-large": "S3, 200 requests per second, beside a PUT of 200 MiB whose CPU counts too",
        "submit-hard-disk": (
            "/submit, 20 requests per second, beside one of 200 MiB whose CPU counts too,"
            f" on a disk with seeks of {LATENCY_MS} ms and {HARD_DISK_MB_PER_S} MB/s"
        ),
        "keys": "S3, one connection, metadata of small objects",
        "versions": "S3, a bulk delete of five versions of each key, in a bucket with a lifecycle rule",
        "parts": "S3, one connection, GET with partNumber",
        "scrub": "Scrubs, with each object as a request",
    }[workload]


def _figure_row(figure: Figure) -> list[str]:
    labels = [figure.case.request, LABELS[figure.system]]
    metrics: list[Metric] = ["throughput", "cpu_us", "deferred_share", "p99_ms", "peak_mib", "read_per_byte"]
    if not (values := [value for metric in metrics if (value := figure.value(metric)) is not None]):
        return labels + ["invalid"] * (len(FIGURE_COLUMNS) - len(labels))
    throughput, cpu_us, deferred, p99_ms, peak_mib, read_per_byte = values
    costs = [each.value("cpu_us") for each in figure.rounds]
    return [
        *labels,
        number(throughput),
        number(throughput * figure.case.size_bytes / MIB) if figure.case.size_bytes else "",
        number(cpu_us),
        f"{number(min(costs))} to {number(max(costs))}",
        f"{deferred:.0%}",
        number(p99_ms),
        number(peak_mib),
        number(read_per_byte) if figure.rounds[0].payload_bytes else "",
    ]


def _placement(figures: Sequence[Figure]) -> Iterator[str]:
    shares: dict[str, dict[int, float]] = {}
    for figure in figures:
        if figure.rounds and (share := figure.rounds[-1].imbalance) is not None:
            shares.setdefault(figure.system, {})[figure.case.size_bytes] = share
    if shares:
        sizes = sorted({size for row in shares.values() for size in row})
        yield "Bytes on the fullest server over those on the emptiest:"
        rows = [[LABELS[name], *(f"{row[s]:.2f}" if s in row else "" for s in sizes)] for name, row in shares.items()]
        yield table(["System", *map(size_label, sizes)], rows)


def _change_row(results: Results, case: Case) -> list[str]:
    pairs = [(results.value("dulse", case, metric), results.value("before", case, metric)) for metric in COMPARED]
    return [str(case), *(f"{now / before:.2f}" if now and before else "invalid" for now, before in pairs)]


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (columns, *rows)]
    return "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])
