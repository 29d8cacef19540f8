"""The saved results of catalog-scale as Markdown, with the status of each target."""

import statistics
from collections.abc import Callable, Iterable, Iterator, Sequence

from alternation import ratios, spread
from catalog_stores import CatalogRound
from results import MIB
from scale_deployment import Backend, Deployment
from scale_results import CommandRun, Measurement, SavedResults, target, verdict

MAX_CPU_RATIO, MAX_PAGES_RATIO, MEMORY_LIMIT_MIB = 1.5, 2, 512
TITLES: dict[Backend, str] = {"embedded": "Embedded catalog", "postgres": "PostgreSQL catalog"}

Row = Sequence[str]


def markdown(deployments: Sequence[Deployment], results: SavedResults) -> str:
    sections = []
    if loaded := [each.state for each in deployments if each.state.load_peak_bytes]:
        rows = [
            (f"{each.loaded_objects:,}", _mib(each.load_peak_bytes), _fits(each.load_peak_bytes)) for each in loaded
        ]
        sections += ["## Loading", _table(("Objects", "Peak RSS (VmHWM), MiB", "Target"), rows)]
    for backend, title in TITLES.items():
        if measured := results.measurements(backend):
            small, large = measured["small"], measured["large"]
            sizes = f"{small.objects:,} objects", f"{large.objects:,} objects"
            sections += [
                f"## {title}",
                f"{large.setup}.",
                _table(("Measure", *sizes, "Ratio", "Target"), _request_rows(small, large, backend)),
                _table(("Measure", *sizes, "Target"), _size_rows((small, large), backend)),
                _memory_growth(small, large),
            ]
    if runs := results.commands():
        header = ("Command", "Catalog", "Size", "Time, s", "Per second", "Peak RSS, MiB", "Server's peak RSS, MiB")
        sections += ["## Commands", _table(header, map(_command_row, runs))]
    if pages := results.pages():
        sections += [
            "## Pages that PostgreSQL reads",
            f"{pages.setup}.",
            _table(("Work", "Before", "Pages", "Ratio", "Target"), (_pages_row(*row) for row in pages.rows)),
            f"A gateway's start after the overwrites, with the sweep that it repeats hourly: {pages.start_pages:,}.",
        ]
    for table in results.tables():
        sections += [f"## {table.title}", f"{table.setup}.", _table(table.header, table.rows)]
    return "\n\n".join(filter(None, sections)) or "No results are saved."


def _request_rows(small: Measurement, large: Measurement, backend: Backend) -> Iterator[Row]:
    def compare(operation: str, label: str, value: Callable[[CatalogRound], float], has_target: bool = False) -> Row:
        base, values = ([value(each) for each in side.rounds[operation]] for side in (small, large))
        # The database's CPU comes in ticks, so a very short round can have none.
        factors = ratios(values, base) if all(base) else []
        status = _scales(statistics.median(factors)) if has_target else ""
        return (
            f"{operation}, {label}",
            spread(base, 0),
            spread(values, 0),
            spread(factors, 2) if factors else "",
            status,
        )

    for operation in large.rounds:
        yield compare(operation, "CPU, µs", lambda each: each.value("cpu_us"), has_target=True)
        if backend == "postgres":
            yield compare(operation, "CPU of dulse, µs", lambda each: each.store_cpu_us)
            yield compare(operation, "CPU of PostgreSQL, µs", lambda each: each.database_cpu_us)
        yield compare(operation, "requests per second", lambda each: each.value("throughput"))
    # A median leaves out the few rounds in which the catalog is flushed.
    base, mean = (_per_put(side, lambda each: each.cpu_seconds * 1e6) for side in (small, large))
    yield "PUT, mean CPU of all rounds, µs", f"{base:.0f}", f"{mean:.0f}", f"{mean / base:.2f}", _scales(mean / base)


def _size_rows(sides: Sequence[Measurement], backend: Backend) -> Iterator[Row]:
    for part in sides[0].disk_bytes:
        yield f"{part}, bytes per object", *(f"{side.disk_bytes[part] / side.objects:,.0f}" for side in sides), ""
    if backend == "postgres":
        yield "WAL, bytes per PUT", *(f"{_per_put(side, lambda each: each.wal_bytes):,.0f}" for side in sides), ""
    rounds = [[each for series in side.rounds.values() for each in series] for side in sides]
    at_start, in_rounds = [side.start_peak_bytes for side in sides], [max(r.peak_bytes for r in rs) for rs in rounds]
    yield "Peak RSS of dulse (VmHWM) at start, MiB", *map(_mib, at_start), _fits(max(at_start))
    yield "Peak RSS of dulse (VmHWM) in the rounds, MiB", *map(_mib, in_rounds), _fits(max(in_rounds))
    yield "Anonymous RSS, highest after a round, MiB", *(_mib(max(r.anonymous_bytes for r in rs)) for rs in rounds), ""
    yield "Anonymous RSS, idle after start, MiB", *(_mib(side.idle_anonymous_bytes) for side in sides), ""


def _memory_growth(small: Measurement, large: Measurement) -> str:
    if large.objects <= small.objects:
        return ""
    growth = (large.idle_anonymous_bytes - small.idle_anonymous_bytes) / (large.objects - small.objects)
    return f"Idle anonymous RSS grows by {growth:,.1f} bytes per additional object."


def _command_row(run: CommandRun) -> Row:
    cost, size = run.cost, f"{run.count:,} {run.unit}"
    speed = f"{cost.seconds:.1f}", f"{run.count / cost.seconds:,.0f}"
    return f"`dulse s3 {run.command}`", run.backend, size, *speed, _mib(cost.peak_bytes), _mib(cost.server_peak_bytes)


def _pages_row(work: str, before: float, pages: float) -> Row:
    return work, f"{before:,.0f}", f"{pages:,.0f}", f"{pages / before:.2f}", target(pages / before, MAX_PAGES_RATIO)


def _per_put(side: Measurement, amount: Callable[[CatalogRound], float]) -> float:
    return sum(map(amount, side.rounds["PUT"])) / sum(each.requests for each in side.rounds["PUT"])


def _scales(ratio: float) -> str:
    return target(ratio, MAX_CPU_RATIO)


def _fits(size_bytes: int) -> str:
    return verdict(f"under {MEMORY_LIMIT_MIB}", size_bytes < MEMORY_LIMIT_MIB * MIB)


def _mib(size_bytes: int) -> str:
    return f"{size_bytes / MIB:,.0f}"


def _table(header: Row, rows: Iterable[Row]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in (header, ["---"] * len(header), *rows))
