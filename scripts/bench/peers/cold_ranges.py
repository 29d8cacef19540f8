"""Small ranges of a large object. The store's files are evicted before each, so that none warms another.

Each round reads a new object, once in every 8 MiB. A store may remember what it has verified, and would then seem to
read less than it does on a data set of realistic size.
"""

import contextlib
import http.client
import os
import random
import time
from collections.abc import Callable

from large_object import Location
from measurement import TIMEOUT_S, Meter, wait_until_idle
from page_cache import evict, flush, require_cold
from results import KIB, MIB, Round
from store import Store

from process import ScriptError

RANGE_BYTES, OBJECT_BYTES, NEEDLE_BYTES = 64 * KIB, 128 * MIB, 64 * MIB
STRIDE_BYTES = 8 * MIB


class ColdRanges:
    def __init__(self, store: Store, upload: Callable[[Store, bytes], Location]) -> None:
        self.store, self.upload = store, upload
        self.content = os.urandom(OBJECT_BYTES if store.s3 else NEEDLE_BYTES)
        self.rounds = 0

    def run(self, _seconds: float) -> Round:
        location = self.upload(self.store, self.content)
        wait_until_idle(self.store)
        flush(self.store.directory)
        self.rounds += 1
        # Every store gets the same sequence.
        offsets = random.Random(self.rounds)
        latencies: list[float] = []
        with contextlib.closing(http.client.HTTPConnection(location.address, timeout=TIMEOUT_S)) as connection:
            meter = Meter(self.store)
            for stride in range(0, len(self.content), STRIDE_BYTES):
                start = stride + offsets.randrange(STRIDE_BYTES - RANGE_BYTES)
                evict(self.store.directory)
                latencies.append(self._read(connection, location, start))
            return require_cold(meter.finish_serial(latencies, RANGE_BYTES))

    def _read(self, connection: http.client.HTTPConnection, location: Location, start: int) -> float:
        """Returns the latency in seconds."""
        end, started = start + RANGE_BYTES, time.monotonic()
        connection.request("GET", location.target, headers={"Range": f"bytes={start}-{end - 1}"})
        response = connection.getresponse()
        body, latency = response.read(), time.monotonic() - started
        if response.status != 206 or body != self.content[start:end]:
            raise ScriptError(f"wrong response to the range at {start}: status {response.status}, {len(body)} bytes")
        return latency
