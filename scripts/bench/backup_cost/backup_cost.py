"""Measures the bytes and the time of a backup and of a mirror round after 100 changes, as a store grows.

    scripts/check backup-cost [OPTIONS]

    --cases NAME...     of the cases below (default all)
    --objects N...      the sizes of the store (default 100000 1000000)
    --backends NAME...  of embedded and postgres (default both)
    --commands NAME...  of backup, mirror and named (default all). The last keeps generations
    --builds NAME...    of released and current (default both). The first is RELEASED_DULSE, or is built once
    --rounds N          rounds per figure; no further one begins after 5 seconds (default 5)
    --growth PERCENT    of the first size, added before each further generation or night (default 1)
    --volume-size SIZE  the index of each changed volume is read whole (default 1GB)
    --filled-by NAME    the build that fills the stores (default released)
    --keep DIR          keep the filled stores in DIR, or use those that it has. `catalog-migration` can share it

    cost         after a full backup, each round times one run, and counts the bytes of another with strace
    generations  the space of seven generations of a store that only grows, beside that of a new backup; and the
                 start, peak memory and writes of `backup serve`, while a client lists the oldest or the latest
    object       the time and peak memory of `dulse restore` for one deleted object, with the files cached
    off-site     the bytes that restic uploads to a second store in each of three nights, beside its first copy
    upgrade      a series that the release began goes on; left out with --filled-by current
    restore      a backup with increments restores into either back end

The changes are new keys, overwrites and deletes, all over the bucket. A mirror round is `backup mirror --once`. The
time is the median, and the bytes are those of the round with the most catalog. Catalog is all that the command
exchanges with the masters and the database, and reads or writes in any file but a volume's: rows, references, the
manifest and temporary files. What the server and the database read shows only in their CPU time.

Exit 1 if a command fails, a backup of the current build does not verify or lacks a change, or a generation is served
with other objects than it had. Needs strace, restic and PostgreSQL's server programs.
"""

import argparse
import itertools
import re
import statistics
import time
from collections import Counter
from typing import NamedTuple

from backup_series import CHANGES, COMMANDS, Series
from generation_cost import GENERATIONS, measure_generations
from object_restore_cost import measure_object_restore
from off_site_cost import measure_off_site
from series_cases import check_restore, check_upgrade
from traced_bytes import CATALOG, Traffic, trace

from entry import positive, run_check
from filled_stores import BACKENDS, FilledStores, Store
from launcher import run, wait_until
from servers import request, say

CASES = ("cost", "generations", "object", "off-site", "upgrade", "restore")
ROUNDS_LIMIT_S = 5
SCRUB_LIMIT_S = 6000
MB = 1_000_000
MIB = 1 << 20


class Subject(NamedTuple):
    backend: str
    command: str
    build: str
    objects: int


class Cost(NamedTuple):
    seconds: float
    server_cpu_seconds: float
    traffic: Counter[Traffic]

    @property
    def catalog_bytes(self) -> int:
        return sum(self.traffic[kind] for kind in CATALOG)


def settle(store: Store) -> None:
    """Waits for the scrub of the embedded catalog that follows a start, and until the copy is on disk."""

    def is_scrubbed() -> bool:
        metrics = request(store.server.master, "GET", "/metrics")[2]
        return bool(re.search(rb"^dulse_catalog_scrubs_total [1-9]", metrics, re.MULTILINE))

    wait_until("the catalog is scrubbed", is_scrubbed, SCRUB_LIMIT_S)
    run("sync", "--file-system", store.directory)


def measure_round(series: Series, command: str) -> Cost:
    """strace slows a command, so the time is that of another run."""
    series.change()
    traffic = trace(series.store.server, *COMMANDS[command], series.directory)
    series.change()
    cpu_before, began = series.store.cpu_seconds(), time.monotonic()
    series.run(command)
    return Cost(time.monotonic() - began, series.store.cpu_seconds() - cpu_before, traffic)


def measure_command(series: Series, command: str, rounds: int) -> Cost:
    deadline = time.monotonic() + ROUNDS_LIMIT_S
    costs = [measure_round(series, command)]
    while len(costs) < rounds and time.monotonic() < deadline:
        costs.append(measure_round(series, command))
    say(f"  {command}: " + "; ".join(f"{cost.seconds:.3f} s, {cost.catalog_bytes / MB:.2f} MB" for cost in costs))
    return Cost(
        statistics.median(cost.seconds for cost in costs),
        statistics.median(cost.server_cpu_seconds for cost in costs),
        max(costs, key=lambda cost: cost.catalog_bytes).traffic,
    )


def measure(stores: FilledStores, options: argparse.Namespace) -> dict[Subject, Cost]:
    costs = {}
    for backend, build, objects in itertools.product(options.backends, options.builds, sorted(options.objects)):
        with stores.running(objects, backend, build) as store:
            series, began = Series(store, objects), time.monotonic()
            series.run("backup")
            say(f"{backend}, {build} build, {objects} objects: a full backup in {time.monotonic() - began:.1f} s")
            settle(store)
            for command in COMMANDS:
                if command not in options.commands:
                    continue
                costs[Subject(backend, command, build, objects)] = measure_command(series, command, options.rounds)
            if build == "current":
                series.verify()
    return costs


def ratio_to_release(costs: dict[Subject, Cost], subject: Subject) -> str:
    released = costs.get(subject._replace(build="released"))
    return f"{costs[subject].seconds / released.seconds:.2f}" if released else ""


def report(costs: dict[Subject, Cost], volume_size: str) -> None:
    smallest = min(subject.objects for subject in costs)
    print(f"\nAfter {CHANGES} changes, with volumes of up to {volume_size}.", end=" ")
    print("Bytes are in MB, and the catalog is the sum of the three columns after it.\n")
    titles = ["Back end", "Command", "Build", "Objects", "Time, s", f"Time / at {smallest:,}", "Time / released"]
    titles += ["Servers' CPU, s", "Catalog", *(kind.value for kind in Traffic)]
    print(f"| {' | '.join(titles)} |\n{'|---' * len(titles)}|")
    for subject, cost in sorted(costs.items()):
        growth = cost.seconds / costs[subject._replace(objects=smallest)].seconds
        cells = [subject.backend, subject.command, subject.build, f"{subject.objects:,}"]
        cells += [
            f"{cost.seconds:.3f}",
            f"{growth:.2f}",
            ratio_to_release(costs, subject),
            f"{cost.server_cpu_seconds:.2f}",
        ]
        cells += [f"{cost.catalog_bytes / MB:.2f}", *(f"{cost.traffic[kind] / MB:.2f}" for kind in Traffic)]
        print(f"| {' | '.join(cells)} |")
    print()


def report_generations(stores: FilledStores, options: argparse.Namespace) -> None:
    rows = []
    for backend, objects in itertools.product(options.backends, sorted(options.objects)):
        with stores.running(objects, backend, "current") as store:
            cost = measure_generations(store, objects, options.growth)
        cells = [backend, f"{objects:,}", f"{cost.all_bytes / MB:.1f}", f"{cost.single_bytes / MB:.1f}"]
        cells += [f"{cost.all_bytes / cost.single_bytes:.3f}"]
        cells += [f"{cost.oldest.start_seconds:.2f}, {cost.latest.start_seconds:.2f}"]
        cells += [f"{cost.oldest.peak_bytes / MIB:.0f}, {cost.latest.peak_bytes / MIB:.0f}"]
        cells += [f"{cost.oldest.written_bytes / MB:.2f}, {cost.latest.written_bytes / MB:.2f}"]
        rows.append(f"| {' | '.join(cells)} |")
    print(f"\n{GENERATIONS} generations, with {options.growth:g}% more objects in each.", end=" ")
    print("Serving is that of the oldest, and of the latest.\n")
    titles = ["Back end", "Objects", "All, MB", "One, MB", "All / one"]
    titles += ["Serving starts, s", "Its peak memory, MiB", "Its writes, MB"]
    print(f"| {' | '.join(titles)} |\n{'|---' * len(titles)}|", *rows, "", sep="\n")


def report_object_restore(stores: FilledStores, backend: str, objects: int) -> None:
    with stores.running(objects, backend, "current") as store:
        seconds, peak_bytes = measure_object_restore(store, objects)
    print(f"{backend}: one of {objects:,} objects is restored in {seconds:.2f} s and {peak_bytes / MIB:.0f} MiB")


def report_off_site(stores: FilledStores, backend: str, objects: int, growth_percent: float) -> None:
    with stores.running(objects, backend, "current") as store, stores.temporary("current") as second:
        second.start_on("embedded")
        first, *nights = measure_off_site(store, second, objects, growth_percent)
    shares = ", ".join(f"{night / first:.1%}" for night in nights)
    print(f"{backend}: restic uploads {first / MB:.1f} MB for {objects:,} objects,", end=" ")
    print(f"and {shares} of that in nights with {growth_percent:g}% more")


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check backup-cost")
    parser.add_argument("--cases", choices=CASES, nargs="+", default=CASES)
    parser.add_argument("--objects", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--backends", choices=BACKENDS, nargs="+", default=BACKENDS)
    parser.add_argument("--commands", choices=COMMANDS, nargs="+", default=list(COMMANDS))
    parser.add_argument("--rounds", type=positive(int), default=5)
    parser.add_argument("--growth", type=positive(float), default=1)
    FilledStores.add_options(parser)
    options = parser.parse_args()
    if min(options.objects) < CHANGES:
        parser.error(f"--objects must be at least {CHANGES}")
    stores = FilledStores.from_options(parser, options)
    if "cost" in options.cases:
        report(measure(stores, options), stores.volume_size)
    elif "current" not in options.builds or (stores.filled_by == "current" and set(options.cases) == {"upgrade"}):
        parser.error("--builds and --filled-by leave none of these --cases")
    if "current" not in options.builds:
        return
    if "generations" in options.cases:
        report_generations(stores, options)
    for backend, objects in itertools.product(options.backends, sorted(options.objects)):
        if "object" in options.cases:
            report_object_restore(stores, backend, objects)
        if "off-site" in options.cases:
            report_off_site(stores, backend, objects, options.growth)
    for backend in options.backends:
        if "upgrade" in options.cases and stores.filled_by == "released":
            check_upgrade(stores, backend)
        if "restore" in options.cases:
            check_restore(stores, backend)


if __name__ == "__main__":
    run_check(main)
