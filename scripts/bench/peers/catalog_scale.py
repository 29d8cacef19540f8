"""Measures how S3 requests, on both catalog back ends, and restarts change as a store grows to ten million objects.

    scripts/check catalog-scale [OPTIONS]

    --keep DIR          keep the data and the results in DIR, and continue from what it holds
    --stages LIST       of the stages below, which run in that order (default slow-reads,start-reads,catch-up,rolling,
                        restart,load,embedded,migrate,postgres)
    --small N           objects to load into the small deployment (default 1000000)
    --large N           objects to load into the large deployment (default 10000000)
    --deployments LIST  of small,large: limits all stages but embedded and postgres (default both)
    --seconds N         length of a round (default 2)
    --rounds N          rounds per figure (default 7)
    --objects N         objects of the pages stage (default 50000)
    --overwrites N      overwrites of the pages stage (default 1000000)
    --start-rows N      loaded rows of start-reads and restart (default 10000000)
    --cluster-rows N    loaded rows of catch-up and rolling (default 3000000)
    --slow-rows N       loaded rows of slow-reads (default 3000000)
    --uploads N         uploaded objects of each filled store (default 30000)
    --missed-puts N     PUTs of catch-up (default 100000)
    --memory-limit N    in MiB, of each server in rolling (default 1024)

The first stages fill the stores that they lack, and share them:

    fill         only fills all stores
    slow-reads   uncached GETs with 64 clients, on a disk whose reads take 8 ms and overlap
    start-reads  the bytes that one server reads from its start until its first S3 GET, after SIGTERM and `kill -9`
    catch-up     what a master receives after it has missed many PUTs
    rolling      a rolling restart of three servers under load: copied replicas, catalog downloads, failures, memory
    restart      the time until one of three servers serves a fid again, with the loaded rows and without

The others:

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

A filled store has uploaded objects, and copies of their rows under random keys, which are loaded through the
leader's commit route. A cluster grows from a copy of such a store. Each measured start has none of its files cached.
With --keep, a later run may have a newer binary: that is started and stopped once before it is measured. The default
sizes take 32 GB. slow-reads needs loop devices, a C compiler, pkg-config, and libfuse 3.12 with its headers.

The deployments take turns. A figure is the median of its rounds, with their minimum and maximum, and ratios are taken
round by round. The check fails on a wrong status, body or key count, a failed request in rolling, or too many pages,
but not if another target is missed.

Needs wrk, iproute2, PostgreSQL and root: all servers run in a network namespace that has only loopback. Without --keep
the data goes to TMPDIR. Loading takes far longer than the other stages; it can be interrupted and continued.
"""

import argparse
import fcntl
import os
import time
from dataclasses import replace
from pathlib import Path

import scale_stages
from peers import describe_machine, list_of
from scale_catch_up import measure_catch_up
from scale_deployment import FIRST_PORTS, Deployment
from scale_objects import MIN_FOLLOWING_KEYS
from scale_pages import count_pages
from scale_report import MAX_PAGES_RATIO, markdown
from scale_results import SavedResults, Table
from scale_rolling import measure_rolling_restart
from scale_slow_reads import measure_slow_reads
from scale_starts import measure_restarts, measure_start_reads
from scale_stores import MIN_ROWS, LoadedStores

from entry import positive, run_check
from isolation import isolate
from process import ScriptError
from programs import find_program, read_version
from servers import say

LOADED_STAGES = ("slow-reads", "start-reads", "catch-up", "rolling", "restart")
DEFAULT_STAGES = (*LOADED_STAGES, "load", "embedded", "migrate", "postgres")
DEPLOYMENT_STAGES = ("load", "embedded", "migrate", "prune", "postgres", "check", "rebuild")
STAGES = ("fill", *LOADED_STAGES, *DEPLOYMENT_STAGES, "pages", "report")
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
    parser.add_argument("--start-rows", type=int, default=10_000_000)
    parser.add_argument("--cluster-rows", type=int, default=3_000_000)
    parser.add_argument("--slow-rows", type=int, default=3_000_000)
    parser.add_argument("--uploads", type=int, default=30_000)
    parser.add_argument("--missed-puts", type=int, default=100_000)
    parser.add_argument("--memory-limit", type=positive(int), default=1024)
    options = parser.parse_args()
    if min(options.start_rows, options.cluster_rows, options.slow_rows) < MIN_ROWS:
        parser.error(f"a store needs at least {MIN_ROWS} loaded rows, so that its catalog has a file")
    if options.missed_puts < 2:
        parser.error("--missed-puts must be at least 2, one for each running server")
    if options.uploads <= options.rounds:
        parser.error("--uploads must exceed --rounds, because each round of slow-reads has objects of its own")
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


def fill(stores: LoadedStores, options: argparse.Namespace) -> None:
    for rows in (0, options.start_rows, options.cluster_rows):
        stores.cluster(rows)
    for rows in (options.start_rows, options.slow_rows):
        stores.single(rows)


def measure_loaded(stage: str, stores: LoadedStores, options: argparse.Namespace) -> Table:
    if stage == "start-reads":
        return measure_start_reads(stores.single(options.start_rows))
    if stage == "restart":
        return measure_restarts(stores.cluster(0), stores.cluster(options.start_rows), options.rounds)
    if stage == "catch-up":
        return measure_catch_up(stores.cluster(options.cluster_rows), options.missed_puts)
    if stage == "rolling":
        return measure_rolling_restart(stores.cluster(options.cluster_rows), options.memory_limit, options.seconds)
    return measure_slow_reads(stores.single(options.slow_rows), options.rounds, options.seconds)


def main() -> None:
    options, scratch = parse_options(), Path(os.environ["SCRATCH"])
    directory = (options.keep or scratch).resolve()
    directory.mkdir(parents=True, exist_ok=True)
    if stages := [stage for stage in options.stages if stage != "report"]:
        lock(directory)
        isolate(scratch)
    deployments = [Deployment(name, find_program("dulse"), directory) for name in FIRST_PORTS]
    results, stores = SavedResults(directory), LoadedStores(directory, options.uploads)
    failures: list[str] = []
    for stage in stages:
        began = time.monotonic()
        if stage == "fill":
            fill(stores, options)
        elif stage in LOADED_STAGES:
            setup = f"{describe_machine(directory)}. dulse {read_version('dulse', find_program('dulse'))}"
            table = measure_loaded(stage, stores, options)
            results.save_table(stage, replace(table, setup=setup))
            failures += table.failures
        else:
            run_stage(stage, deployments, results, options)
        say(f"{stage} took {time.monotonic() - began:.0f} s")
    print(markdown(deployments, results))
    if failures:
        raise ScriptError("\n".join([f"{len(failures)} requests failed, first these:", *failures[:10]]))
    counted = results.pages() if "pages" in stages else None
    if counted and any(pages > before * MAX_PAGES_RATIO for _, before, pages in counted.rows):
        raise ScriptError(f"PostgreSQL read over {MAX_PAGES_RATIO} times the pages of before")


if __name__ == "__main__":
    run_check(main)
