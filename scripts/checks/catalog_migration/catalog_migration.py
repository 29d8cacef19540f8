"""Migrates the S3 catalog of a million objects to PostgreSQL and back, killing and resuming the command each way.

    scripts/check catalog-migration [--objects 1000000]

The objects have versions, delete markers, retention and legal holds. Some change while they are in PostgreSQL, so
that the original embedded catalog cannot pass for the result. Needs PostgreSQL's server programs.

Exit 1 unless listings, rows, usage and sampled responses are identical after each migration, locks still apply, reads
succeed and writes get 503 during the copy, and gateways with the other catalog are refused.
"""

import argparse
import os
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import row_digest
from data_set import BUCKET, DataSet, Listing
from migrate_command import MigrateCommand
from reader import Reader
from throttle import Throttle

from catalog_deployment import CatalogDeployment
from entry import run_check
from launcher import wait_until
from postgres import Postgres
from process import ScriptError
from s3_client import S3
from s3_sample import Response
from servers import say

DATABASE = "catalog"
REFUSED = "S3_CATALOG_REFUSED"
# Fewer might be copied in so few batches that the command cannot be killed between two.
MIN_OBJECTS = 10_000
# The command's rate limit. A row has about 300 bytes, so a copy of any size lasts for several progress lines.
BYTES_PER_OBJECT_PER_S = 40
# A progress line may be read this long after it was printed, when the catalog has been switched already.
PROGRESS_LAG_S = 0.5


@dataclass(frozen=True)
class State:
    """What a migration must preserve."""

    listing: Listing
    rows: row_digest.RowDigest
    usage: dict[str, dict[str, Any]]
    responses: list[Response]

    def require_equal(self, later: "State") -> None:
        pairs: list[tuple[object, object]] = list(zip(self.responses, later.responses, strict=True))
        pairs += [(self.listing, later.listing), (self.usage, later.usage), (self.rows, later.rows)]
        if changed := [f"before: {before}\nafter:  {after}" for before, after in pairs if before != after]:
            raise ScriptError(f"the migration changed {len(changed)} things:\n" + "\n".join(changed[:5]))


@dataclass(frozen=True)
class Scenario:
    """`throttled_url` is for the migrate command; gateways connect directly."""

    cluster: CatalogDeployment
    postgres: Postgres
    throttled_url: str
    data: DataSet

    def state(self, label: str, listing: Listing | None = None) -> State:
        """Pass `listing` if the large bucket cannot have changed."""
        began, aborted = time.monotonic(), self.data.sample.aborted_upload_ids
        if self.cluster.catalog_url:
            rows = row_digest.of_postgres(self.postgres, DATABASE, aborted)
        else:
            rows = row_digest.of_embedded(self.cluster, aborted)
        listing = listing or self.data.listing()
        if rows.rows < listing.versions + listing.delete_markers:
            raise ScriptError(f"the catalog has only {rows.rows} rows for {listing}")
        state = State(listing, rows, self.cluster.usage(), self.data.responses())
        locked = self.data.verify_locks()
        say(
            f"{label}: {listing.versions} versions and {listing.delete_markers} delete markers, "
            f"SHA-256 {listing.sha256[:16]}; {rows.rows} rows, SHA-256 {rows.sha256[:16]}; "
            f"{len(state.responses)} responses; {locked} locked versions refuse deletion "
            f"({time.monotonic() - began:.0f} s)"
        )
        return state

    def migrate(self, destination: str) -> None:
        began = time.monotonic()
        with Reader(self.cluster.clients, self.data) as reader:
            killed = self._run_and_kill(destination)
            with MigrateCommand(self.cluster, destination, self.throttled_url) as resumed:
                rows = resumed.wait_for_result()
        reported = killed.progress[-1].rows
        first = resumed.progress[0] if resumed.progress else None
        if first is None or first.stage != "resuming after" or not reported <= first.rows < rows:
            raise ScriptError(f"killed after {reported} of {rows} rows, but the next run began with {first}")
        if reader.first_refusal and (early_s := resumed.progress[-1].time - reader.first_refusal[0]) > PROGRESS_LAG_S:
            raise ScriptError(f"a GET got 503 at least {early_s:.1f} s before the switch: {reader.first_refusal[1]!r}")
        if not reader.successes:
            raise ScriptError("no GET completed during the migration")
        peak_mib = max(killed.peak_resident_bytes, resumed.peak_resident_bytes) / 2**20
        say(
            f"to {destination}: {rows} rows in {time.monotonic() - began:.1f} s, resumed after {first.rows}; "
            f"peak RSS {peak_mib:.0f} MiB; {reader.successes} GETs, none failed before the switch; writes got 503"
        )

    def switch_gateways(self, url: str | None) -> None:
        """Checks that the previous catalog is refused, even after a restart, and then restarts with `url`."""
        for gateway in self.cluster.gateways:
            require_write_refused(gateway.s3, "with the previous catalog")
            gateway.wait_for_s3(503, 120)
        wait_until(f"{REFUSED} is reported", lambda: REFUSED in self.cluster.findings())
        standalone = self.cluster.gateways[-1]
        standalone.stop()
        standalone.launch()
        standalone.wait_for_s3(503, 120)
        require_write_refused(standalone.s3, "after a restart with the previous catalog")
        self.cluster.start(url)
        wait_until(f"{REFUSED} clears", lambda: REFUSED not in self.cluster.findings(), 120)
        say(f"gateways with the previous catalog returned 503, and {REFUSED} was reported until their restart")

    def _run_and_kill(self, destination: str) -> MigrateCommand:
        with ThreadPoolExecutor() as pool, MigrateCommand(self.cluster, destination, self.throttled_url) as command:
            command.wait_for_copied(1)
            writes = [pool.submit(require_write_refused, s3, "during the copy") for s3 in self.cluster.clients]
            command.wait_for_copied(self.data.objects // 3)
        for write in writes:
            write.result()
        if command.progress[-1].stage != "copied":
            raise ScriptError("the copy ended before the command was killed: raise --objects")
        require_write_refused(self.cluster.clients[0], "after the command was killed")
        return command


def require_write_refused(s3: S3, when: str) -> None:
    status, _, body = s3.call("PUT", f"{BUCKET}/refused", b"refused")
    if status != 503:
        raise ScriptError(f"a PUT at {s3.address} {when} returned {status}, not 503: {body[:300]!r}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=1_000_000)
    objects = parser.parse_args().objects
    if objects < MIN_OBJECTS:
        parser.error(f"--objects must be at least {MIN_OBJECTS}")
    began = time.monotonic()
    with (
        Postgres(Path(os.environ["SCRATCH"]) / "postgres") as postgres,
        Throttle(postgres.port, objects * BYTES_PER_OBJECT_PER_S) as throttle,
        CatalogDeployment(standalone_gateways=1) as cluster,
    ):
        url = postgres.create_database(DATABASE)
        throttled_url = url.replace(f":{postgres.port}/", f":{throttle.port}/")
        cluster.start(None)
        scenario = Scenario(cluster, postgres, throttled_url, DataSet(cluster.clients[0], objects))
        original = scenario.state("embedded")

        scenario.migrate("postgres")
        scenario.switch_gateways(url)
        original.require_equal(scenario.state("PostgreSQL"))

        scenario.data.change_sample()
        changed = scenario.state("PostgreSQL, sample changed", original.listing)

        scenario.migrate("embedded")
        scenario.switch_gateways(None)
        changed.require_equal(scenario.state("embedded again"))
        scenario.data.sample.write("third")
    say(f"passed in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    run_check(main)
