"""Measures what a cold read of one column of a Parquet file costs dulse and MinIO.

    scripts/check parquet [OPTIONS]

    --before PATH       also measure another dulse binary
    --rounds N          reads per system, each of another column (default 9, at most 63)
    --row-group-rows N  rows per row group (default: pyarrow's, which makes one group)
    --upload METHOD     multipart, as pyarrow does it (default), or put, for a single PUT

pyarrow writes 500 MiB in 64 columns of random integers, and reads one column over S3, with its default settings.
Before each read, the server's files are evicted from the page cache. Prints the server's CPU time and the bytes that
it read from disk: the median of the rounds, with their minimum and maximum. Ratios are taken round by round. The
check fails on a wrong value, and on a read that did not come from disk.

Needs iproute2, and root or user namespaces: everything runs in a network namespace that has only loopback. MINIO
names MinIO's binary; by default it is installed with micromamba. TMPDIR must be on a disk, and gets a copy of the
file for each system, and the original.
"""

import argparse
import contextlib
import os
import random
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path

from alternation import ratios, spread, take_turns
from large_object import put_whole
from measurement import wait_until_idle
from page_cache import flush
from peers import describe_machine
from results import LABELS, MIB, Round
from store import Store, running
from systems import STORES
from tables import table

from entry import positive, run_check
from isolation import isolate
from programs import executable, find_program, read_version

MEASURES: dict[str, Callable[[Round], float]] = {
    "Server CPU (ms)": lambda each: each.cpu_seconds * 1e3,
    "Read from disk (MiB)": lambda each: each.disk_read_bytes / MIB,
    "Disk bytes per byte of the column": lambda each: each.value("read_per_byte"),
    "Latency (ms)": lambda each: each.value("serial_ms"),
}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check parquet", usage="%(prog)s [OPTIONS]; see --help")
    parser.add_argument("--before")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--row-group-rows", type=positive(int))
    parser.add_argument("--upload", choices=("multipart", "put"), default="multipart")
    options = parser.parse_args()
    if not 1 <= options.rounds <= 63:
        parser.error("--rounds must be from 1 to 63")
    return options


def run(options: argparse.Namespace, programs: Mapping[str, str], scratch: Path) -> dict[str, list[Round]]:
    # Importing pyarrow starts threads, which must not exist before `isolate`.
    from parquet_file import COLUMNS, ParquetFile

    file = ParquetFile(scratch / "table.parquet", options.row_group_rows)
    order = random.Random(0).sample(range(COLUMNS), COLUMNS)

    def read(store: Store, columns: Iterator[int], _seconds: float) -> Round:
        return file.read_cold(store, next(columns))

    with contextlib.ExitStack() as stack:
        stores = [stack.enter_context(running(STORES[name](name, path, 1))) for name, path in programs.items()]
        method = "a single PUT"
        for store in stores:
            if options.upload == "put":
                put_whole(store, file.path.read_bytes())
            else:
                method = file.upload(store)
            wait_until_idle(store)
        flush(scratch)
        print(f"{file.describe()} Stored with {method}.\n", flush=True)
        return take_turns({store.name: partial(read, store, iter(order)) for store in stores}, options.rounds, 0)


def report(rounds: Mapping[str, list[Round]]) -> str:
    others, rows = [name for name in rounds if name != "dulse"], []
    for title, measure in MEASURES.items():
        values = {name: list(map(measure, each)) for name, each in rounds.items()}
        cells = [*values.values(), *(ratios(values["dulse"], values[name]) for name in others)]
        rows.append([title, *(spread(cell, 2) for cell in cells)])
    return table(["Per read", *(LABELS[name] for name in rounds), *(f"Over {LABELS[name]}" for name in others)], rows)


def main() -> None:
    options, scratch = parse_options(), Path(os.environ["SCRATCH"])
    before = {"before": executable(options.before)} if options.before else {}
    programs = {"dulse": find_program("dulse"), **before, "minio": find_program("minio")}
    isolate(scratch)
    versions = "; ".join(f"{LABELS[name]} {read_version(name, program)}" for name, program in programs.items())
    print(f"{describe_machine(scratch)}. {versions}. Rounds: {options.rounds}.", flush=True)
    print(report(run(options, programs, scratch)))


if __name__ == "__main__":
    run_check(main)
