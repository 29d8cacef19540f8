"""Searches over policies and headers for the S3 request that costs the most CPU.

    scripts/check s3-policy-limit [--seconds N] [--seed N]

    --seconds N  length of the search (default 40)
    --seed N     of its mutations (default 1)

For each kind of request, a hill climb from known bad cases varies the policies' elements, operators and patterns, and
the request's headers. The bucket's, the user's and the session's policies all have the largest size. A figure is the
CPU time of the whole server for the first request under them, which also parses them. Writes are denied, so it includes
no commit. The costliest candidates are measured again, and the median counts.

The same request under policies of one statement shows what is not due to policies. The check fails if no request
reaches the work limit.

Needs Linux. The server listens on free ports of loopback.
"""

import argparse
import os
import statistics
import time
from pathlib import Path
from random import Random

from botocore.exceptions import ClientError
from candidates import SEEDS, Candidate, mutate
from workloads import Subject, Workload

from costs import record_cost
from dulse_process import Dulse
from entry import positive, run_check
from process import ScriptError

FINALISTS, REPEATS = 3, 5


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check s3-policy-limit")
    parser.add_argument("--seconds", type=positive(float), default=40)
    parser.add_argument("--seed", type=int, default=1)
    return parser.parse_args()


def search(subject: Subject, workload: Workload, random: Random, seconds: float) -> list[Candidate]:
    """All that were tried, the costliest first."""
    deadline = time.monotonic() + seconds
    costs = {candidate: subject.measure(workload, candidate).cpu_ms for candidate in SEEDS}
    while True:
        ranked = sorted(costs, key=costs.__getitem__, reverse=True)
        if time.monotonic() > deadline:
            return ranked
        child = mutate(random, random.choice(ranked[: len(SEEDS)]))
        costs[child] = subject.measure(workload, child).cpu_ms


def median_ms(subject: Subject, workload: Workload, candidate: Candidate, has_policies: bool = True) -> float:
    return statistics.median(subject.measure(workload, candidate, has_policies).cpu_ms for _ in range(REPEATS))


def run(subject: Subject, options: argparse.Namespace) -> None:
    random, notes, most_ms = Random(options.seed), [], 0.0
    if not subject.measure(Workload.GET, SEEDS[0]).is_over_limit:
        raise ScriptError("the first candidate does not reach the work limit")
    print("| Request | Candidates | Most CPU, ms | Under small policies, ms |")
    print("|---|---|---|---|")
    for workload in Workload:
        ranked = search(subject, workload, random, options.seconds / len(Workload))
        costs = {candidate: median_ms(subject, workload, candidate) for candidate in ranked[:FINALISTS]}
        worst = max(costs, key=costs.__getitem__)
        total_ms, base_ms = costs[worst], median_ms(subject, workload, worst, has_policies=False)
        print(f"| {workload} | {len(ranked)} | {total_ms:.1f} | {base_ms:.1f} |", flush=True)
        notes.append(f"{workload}: {worst}")
        most_ms = max(most_ms, total_ms)
    print("", *notes, f"\nThe costliest request takes {most_ms:.1f} ms.", sep="\n")
    record_cost("CPU for the costliest request, ms", most_ms)


def main() -> None:
    options = parse_options()
    with Dulse(Path(os.environ["SCRATCH"], "dulse")) as server:
        run(Subject(server.s3.address, server.pid), options)


if __name__ == "__main__":
    run_check(main, ClientError)
