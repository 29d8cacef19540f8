"""Migrates the catalog of a million objects to PostgreSQL and back under writes, killing the command at each step.

    scripts/check catalog-migration [OPTIONS]

    --objects N         plain objects. A hundredth as many more have versions and locks (default 1000000)
    --kills STEP...     of copy, verify, catch-up, pause, retire, activate and never (default the first five)
    --to NAME...        the directions, of postgres and embedded (default both)
    --prune             delete the target's stale copy first, so that the way back also writes every row
    --builds NAME...    of released and current (default both). The first is RELEASED_DULSE, or is built once
    --volume-size SIZE  of the filled store (default 1GB)
    --filled-by NAME    the build that fills the store (default released)
    --keep DIR          keep the filled store in DIR, or use the one that it has. `backup-cost` can share it

The command is killed as it prints a step's first line, and is run again once writes go on. Each of retire, activate
and never ends a migration, so each further one of them costs another round trip. The release is only measured: it is
not killed. Needs PostgreSQL's server programs.

Exit 1 if an acknowledged write is lost. With the current build, also unless every write succeeds, both gateways follow
without a restart, one without the URL prevents a migration and is refused after it, locks still apply, and rows,
listings, usage and sampled responses are identical after each migration.
"""

import argparse
import contextlib
import itertools
from collections.abc import Iterator

from data_set import DataSet
from migration import BEFORE_PAUSE, KILLS, Migration, Outcome
from preserved_state import BUSY_PREFIX, read_state

from entry import positive, run_check
from filled_stores import FilledStores, Store
from launcher import wait_until
from process import ScriptError
from servers import say

# By destination, in the order of a round trip.
SOURCES = {"postgres": "embedded", "embedded": "postgres"}
REFUSED = "S3_CATALOG_REFUSED"
OBJECTS_PER_RETAINED = 100
MIN_RETAINED = 200


@contextlib.contextmanager
def refusing_gateway_without_url(store: Store) -> Iterator[None]:
    """Around a migration to PostgreSQL. A gateway without the URL must prevent it, and be refused after it."""
    with store.new_gateway("without-url") as gateway:
        refused = store.admin.attempt("s3", "catalog", "migrate", "--to=postgres")
        if refused.returncode != 1 or f":{gateway.s3_port}" not in refused.stderr:
            raise ScriptError(f"beside a gateway without the URL, the command printed: {refused.stderr}")
        gateway.stop()
        yield
        gateway.launch()
        gateway.wait_for_s3(503)
        wait_until(f"{REFUSED} is reported", lambda: REFUSED in store.findings())


def prune(store: Store, options: argparse.Namespace) -> None:
    if options.prune:
        say(store.admin("s3", "catalog", "prune", "--yes", f"--catalog-url={store.postgres.url()}"))


def measure_released(store: Store, options: argparse.Namespace) -> Iterator[tuple[str, Outcome]]:
    store.add_gateway()
    store.start(store.postgres.url())
    for destination in options.to:
        say(f"released build, to {destination}")
        if destination == "embedded":
            prune(store, options)
        migration = Migration(store, options.objects, destination, BUSY_PREFIX + destination)
        yield destination, migration.run([])


def check_current(store: Store, options: argparse.Namespace) -> Iterator[tuple[str, Outcome]]:
    if "isPaused" not in store.admin.rows("s3", "catalog", "status")[0]:
        raise ScriptError("this build cannot migrate under writes: its catalog status lacks isPaused")
    store.add_gateway()
    store.start(store.postgres.url())
    data = DataSet(store.server.s3, max(MIN_RETAINED, options.objects // OBJECTS_PER_RETAINED))
    kills = {destination: [step for step in KILLS if step in options.kills] for destination in options.to}
    destination = options.to[0]
    state = read_state(store, SOURCES[destination], data)
    for number in itertools.count(1):
        say(f"current build, to {destination}")
        if number > 1 or destination == "embedded":
            prune(store, options)
        migration = Migration(store, options.objects, destination, f"{BUSY_PREFIX}{number}")
        with refusing_gateway_without_url(store) if destination == "postgres" else contextlib.nullcontext():
            yield destination, migration.run(kills.get(destination, []))
        state.require_equal(read_state(store, destination, data))
        if not any(kills.values()):
            break
        if number == 1:
            # So that the stale copy cannot pass for the result of the way back.
            data.change_sample()
            state = read_state(store, destination, data)
        destination = SOURCES[destination]
    data.sample.write("third")


def report(build: str, destination: str, outcome: Outcome) -> None:
    print(
        f"{build} build, to {destination} in {outcome.seconds:.1f} s, "
        f"killed at {', '.join(outcome.killed_at) or 'no step'}, peak RSS {outcome.peak_resident_bytes >> 20} MiB\n"
        f"  {outcome.writes} writes acknowledged, none lost; "
        f"{outcome.failed_writes} writes and {outcome.failed_reads} reads failed\n"
        f"  longest write {outcome.longest_write_s:.2f} s; longest time without one {outcome.longest_gap_s:.2f} s"
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check catalog-migration")
    parser.add_argument("--objects", type=positive(int), default=1_000_000)
    parser.add_argument("--kills", choices=KILLS, nargs="+", default=[*BEFORE_PAUSE, "pause", "retire"])
    parser.add_argument("--to", choices=SOURCES, nargs="+", default=list(SOURCES))
    parser.add_argument("--prune", action="store_true")
    FilledStores.add_options(parser)
    options = parser.parse_args()
    options.to = list(dict.fromkeys(options.to))
    stores, failed_writes = FilledStores.from_options(parser, options), 0
    for build in options.builds:
        with stores.running(options.objects, SOURCES[options.to[0]], build) as store:
            migrations = check_current if build == "current" else measure_released
            for destination, outcome in migrations(store, options):
                report(build, destination, outcome)
                if build == "current":
                    failed_writes += outcome.failed_writes
    if failed_writes:
        raise ScriptError(f"{failed_writes} writes failed instead of waiting")


if __name__ == "__main__":
    run_check(main)
