"""What a scrub reads from disk, for each byte of the large objects that it verifies."""

import os
import time

from measurement import Meter, wait_until_idle
from page_cache import evict, flush, require_cold
from results import MIB, Case, Round
from store import BUCKET, Store

from s3_sample import call

SCRUB_CASE = Case("scrub", 1, "scrub", 16 * MIB)
OBJECTS = 4


class Scrubs:
    """Scrubs of the same objects. The first round uploads them."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self.is_stored = False

    def run(self, _seconds: float) -> Round:
        if not self.is_stored:
            for number in range(OBJECTS):
                call(self.store.client(), "PUT", f"{BUCKET}/{number}", os.urandom(SCRUB_CASE.size_bytes))
            self.is_stored = True
            wait_until_idle(self.store)
            flush(self.store.directory)
        evict(self.store.directory)
        meter = Meter(self.store)
        started = time.monotonic()
        self.store.run("volume", "scrub", f"--master={self.store.master}")
        seconds = time.monotonic() - started
        return require_cold(meter.finish(OBJECTS, SCRUB_CASE.size_bytes, seconds, p99_ms=1e3 * seconds / OBJECTS))
