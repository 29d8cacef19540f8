"""Measures how the cost of S3 requests grows from one million objects to ten million, on both catalog back ends.

    scripts/check catalog-scale [OPTIONS]

    --keep DIR          keep the data and the results in DIR, and continue from what it holds
    --stages LIST       of the stages below, which run in that order (default load,embedded,migrate,postgres)
    --small N           objects to load into the small deployment (default 1000000)
    --large N           objects to load into the large deployment (default 10000000)
    --deployments LIST  of small,large: limits all stages but embedded and postgres (default both)
    --seconds N         length of a round (default 2)
    --rounds N          rounds per figure (default 7)
    --objects N         objects of the pages stage (default 50000)
    --overwrites N      overwrites of the pages stage (default 1000000)

    load      stores the missing objects, in key order, with 54-byte pseudo-random keys and 64-byte bodies
    embedded  measures both deployments, with the objects that are loaded so far
    migrate   times `dulse s3 catalog migrate --to postgres`, then runs VACUUM ANALYZE and CHECKPOINT
    prune     times `dulse s3 catalog prune`. Until then, the stale embedded catalog counts towards dulse's memory
    postgres  measures both deployments again
    check     times `dulse s3 check`
    rebuild   times `dulse s3 rebuild` on the intact catalog
    pages     counts the pages that PostgreSQL reads for an idle gateway and for a PUT, before and after the overwrites
              and during a full backup. It has a temporary deployment of its own, and needs no other stage
    report    runs nothing: every run ends by printing all saved results

A deployment is one `dulse server`, and its own PostgreSQL server once it is migrated. wrk sends presigned GETs of
uniformly chosen objects, listings of 1,000 keys from a random start, and PUTs of new keys, with the data in the page
cache. The targets are at most 1.5 times the CPU per request in the large deployment, including the database's CPU, and
a peak RSS of dulse under 512 MiB. The PUTs follow a checkpoint, so their WAL includes many full-page images.

The pages stage runs PostgreSQL with its default settings, plus pg_stat_statements. Autovacuum is off for the table, as
it would not start yet for a table of many millions of objects. The target is at most twice the pages of before.

The deployments take turns. A figure is the median of its rounds, with their minimum and maximum, and ratios are taken
round by round. The check fails on a wrong status, length or key count, or on too many pages, but not if another target
is missed.

Needs wrk, iproute2, PostgreSQL and root: all servers run in a network namespace that has only loopback. Without --keep
the data goes to TMPDIR. Loading takes far longer than the other stages; it can be interrupted and continued.
"""

import argparse
import fcntl
import os
from pathlib import Path

import scale_stages
from peers import list_of
from scale_deployment import FIRST_PORTS, Deployment
from scale_objects import MIN_FOLLOWING_KEYS
from scale_pages import count_pages
from scale_report import MAX_PAGES_RATIO, markdown
from scale_results import SavedResults

from entry import positive, run_check
from isolation import isolate
from process import ScriptError
from programs import find_program

DEFAULT_STAGES = ("load", "embedded", "migrate", "postgres")
STAGES = ("load", "embedded", "migrate", "prune", "postgres", "check", "rebuild", "pages", "report")
MAINTENANCE_COMMANDS = {"prune": ("catalog", "prune", "--yes"), "check": ("check",), "rebuild": ("rebuild",)}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check catalog-scale", usage="%(prog)s [OPTIONS]; see --help")
    parser.add_argument("--keep", type=Path)
    parser.add_argument("--stages", type=list_of({name: name for name in STAGES}), default=DEFAULT_STAGES)
    parser.add_argument("--small", type=int, default=1_000_000)
    parser.add_argument("--large", type=int, default=10_000_000)
    parser.add_argument("--deployments", type=list_of({name: name for name in FIRST_PORTS}), default=list(FIRST_PORTS))
    parser.add_argument("--seconds", type=positive(float), default=2)
    parser.add_argument("--rounds", type=positive(int), default=7)
    parser.add_argument("--objects", type=positive(int), default=50_000)
    parser.add_argument("--overwrites", type=positive(int), default=1_000_000)
    options = parser.parse_args()
    if min(options.small, options.large) <= MIN_FOLLOWING_KEYS:
        parser.error(f"--small and --large must be above {MIN_FOLLOWING_KEYS}, so that listings have full pages")
    return options


def lock(directory: Path) -> None:
    """Holds the directory until this process exits."""
    try:
        fcntl.flock(os.open(directory, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise ScriptError(f"another run is using {directory}: wait for it, or interrupt it") from None


def run_stage(stage: str, deployments: list[Deployment], results: SavedResults, options: argparse.Namespace) -> None:
    if stage == "pages":
        results.save_pages(count_pages(find_program("dulse"), options.objects, options.overwrites))
    for backend in ("embedded", "postgres"):
        if stage == backend:
            measured = scale_stages.measure(deployments, backend, options.rounds, options.seconds)
            results.save_measurements(backend, measured)
    for deployment in (each for each in deployments if each.name in options.deployments):
        if stage == "load":
            scale_stages.load(deployment, getattr(options, deployment.name))
        elif stage == "migrate":
            scale_stages.migrate(deployment, results)
        elif stage in MAINTENANCE_COMMANDS:
            scale_stages.maintain(deployment, MAINTENANCE_COMMANDS[stage], results)


def main() -> None:
    options, scratch = parse_options(), Path(os.environ["SCRATCH"])
    directory = (options.keep or scratch).resolve()
    directory.mkdir(parents=True, exist_ok=True)
    if stages := [stage for stage in options.stages if stage != "report"]:
        lock(directory)
        isolate(scratch)
    deployments = [Deployment(name, find_program("dulse"), directory) for name in FIRST_PORTS]
    results = SavedResults(directory)
    for stage in stages:
        run_stage(stage, deployments, results, options)
    print(markdown(deployments, results))
    counted = results.pages() if "pages" in stages else None
    if counted and any(pages > before * MAX_PAGES_RATIO for _, before, pages in counted.rows):
        raise ScriptError(f"PostgreSQL read over {MAX_PAGES_RATIO} times the pages of before")


if __name__ == "__main__":
    run_check(main)
