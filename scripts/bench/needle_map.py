"""Measures the needle map's memory, lookups and inserts, and the time to open its volume.

    scripts/check needle-map [--needles 10000000] [WORKLOAD]...

Needs 500 MB of space for temporary files, and 1 GB of memory.
"""

import sys

from cargo_bench import build_bench
from costs import record_cost
from entry import run_check
from launcher import run

LIMIT_S = 3600
COST_COLUMNS = ("Bytes a needle", "Lookup p50, ns", "Out of order, mean, ns", "Opened in, s", "Bytes a needle then")
RATE_COLUMN = "Inserts in order, M/s"


def main() -> None:
    table = run(build_bench("needle_map"), *sys.argv[1:], limit_s=LIMIT_S)
    print(table)
    headings, *rows = (line.strip("| ").split(" | ") for line in table.splitlines() if line.startswith("| "))
    for row in rows:
        cells = dict(zip(headings, row, strict=True))
        record_cost(f"{row[0]}: insert in order, ns", 1000 / float(cells[RATE_COLUMN]))
        for column in COST_COLUMNS:
            if cells[column] != "-":
                record_cost(f"{row[0]}: {column}", float(cells[column]))


if __name__ == "__main__":
    run_check(main)
