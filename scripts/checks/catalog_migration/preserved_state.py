"""What a migration must preserve of the data that nobody writes meanwhile."""

import time
from dataclasses import dataclass
from typing import Any

import row_digest
from data_set import DataSet, Listing

from filled_stores import BUCKET, Store
from process import ScriptError
from s3_sample import Response
from servers import say

# Of the buckets that are written during a migration.
BUSY_PREFIX = "busy-"


@dataclass(frozen=True)
class State:
    listing: Listing
    rows: row_digest.RowDigest
    usage: dict[str, dict[str, Any]]
    responses: list[Response]

    def require_equal(self, later: State) -> None:
        pairs: list[tuple[object, object]] = list(zip(self.responses, later.responses, strict=True))
        pairs += [(self.listing, later.listing), (self.usage, later.usage), (self.rows, later.rows)]
        if changed := [f"before: {before}\nafter:  {after}" for before, after in pairs if before != after]:
            raise ScriptError(f"the migration changed {len(changed)} things:\n" + "\n".join(changed[:5]))


def read_state(store: Store, backend: str, data: DataSet) -> State:
    """Also verifies that the locks apply."""
    began = time.monotonic()
    rows = row_digest.postgres_rows(store.postgres) if backend == "postgres" else row_digest.embedded_rows(store)
    digest = row_digest.of_unchanging(rows, BUSY_PREFIX, data.sample.kept_upload_ids)
    usage = {bucket: row for bucket, row in store.usage().items() if not bucket.startswith(BUSY_PREFIX)}
    listing = data.listing()
    if digest.rows < usage[BUCKET]["objects"] + listing.versions + listing.delete_markers:
        raise ScriptError(f"the catalog has only {digest.rows} rows for {usage[BUCKET]} and {listing}")
    state = State(listing, digest, usage, data.responses())
    locked = data.verify_locks()
    say(
        f"{backend}: {digest.rows} rows, SHA-256 {digest.sha256[:16]}; {len(state.responses)} responses; "
        f"{locked} locked versions refuse deletion ({time.monotonic() - began:.0f} s)"
    )
    return state
