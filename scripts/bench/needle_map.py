"""Runs the needle map's benchmark, and records the costs in its table."""

import sys

from cargo_bench import build_bench
from costs import record_cost
from entry import run_check
from launcher import attempt, output_of

LIMIT_S = 3600
COST_COLUMNS = ("Bytes a needle", "Lookup p50, ns", "Out of order, mean, ns", "Opened in, s", "Bytes a needle then")
RATE_COLUMN = "Inserts in order, M/s"


def main() -> None:
    done = attempt(build_bench("needle_map"), *sys.argv[1:], limit_s=LIMIT_S)
    # The benchmark of 0.1.1 exits with 1 after a complete table, if a figure misses a fixed goal.
    table, has_missed, _ = done.stdout.partition("\nMissed:")
    print(table if has_missed else output_of(done))
    headings, *rows = (line.strip("| ").split(" | ") for line in table.splitlines() if line.startswith("| "))
    for row in rows:
        cells = dict(zip(headings, row, strict=True))
        record_cost(f"{row[0]}: insert in order, ns", 1000 / float(cells[RATE_COLUMN]))
        for column in COST_COLUMNS:
            if cells[column] != "-":
                record_cost(f"{row[0]}: {column}", float(cells[column]))


if __name__ == "__main__":
    run_check(main)
