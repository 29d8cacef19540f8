"""Background S3 clients that write, overwrite, delete and read their own keys, and check every read."""

import itertools
import random
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Self

from background import Background
from launcher import wait_until
from ledger import Violation
from object_ledger import ObjectLedger
from process import ScriptError
from s3_client import S3
from servers import say

WRITERS = 4
PAUSE_S = 0.03
# A writer moves on to new keys, so that later writes do not cover up a loss.
REQUESTS_PER_KEY = 6


class Load(Background):
    """Runs while the context is open, each request through a random gateway. None stands for no object."""

    def __init__(self, gateways: list[S3], bucket: str) -> None:
        super().__init__(PAUSE_S, *(partial(self._request, writer, itertools.count()) for writer in range(WRITERS)))
        self.gateways, self.bucket, self.ledger = gateways, bucket, ObjectLedger()
        self.writes: list[tuple[float, float]] = []
        self.failed_writes: list[tuple[float, float]] = []
        self.failures: list[str] = []
        self.violations: list[str] = []
        self.began = self.ended = 0.0

    def __enter__(self) -> Self:
        wait_until(f"bucket {self.bucket} exists", lambda: self.gateways[0].call("PUT", self.bucket)[0] in (200, 409))
        self.began = time.monotonic()
        return super().__enter__()

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        self.ended = time.monotonic()

    def wait_for_writes(self, count: int) -> None:
        goal = len(self.writes) + count
        try:
            wait_until(f"{count} more writes are acknowledged", lambda: len(self.writes) >= goal)
        except ScriptError as error:
            raise ScriptError(f"{error}; last failures: {self.failures[-3:]}") from None

    def longest_gap_s(self) -> float:
        """After the load: the longest time in which no write was acknowledged."""
        times = sorted([self.began, self.ended, *(end for _, end in self.writes)])
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def verify(self) -> None:
        """After the load: reads every key, compares the listing, and prints the counts."""

        def read_back(path: str) -> None:
            wait_until(f"{path} is readable", lambda: self._read(random.choice(self.gateways), path), 30)

        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(read_back, list(self.ledger.entries)))
        keys = wait_until("a listing", lambda: self.gateways[0].keys(self.bucket))
        try:
            self.ledger.check_listing(f"{self.bucket}/{key}" for key in keys)
        except Violation as violation:
            self.violations.append(str(violation))
        if self.violations:
            raise ScriptError(f"{len(self.violations)} violations: {self.violations[:10]}")
        latency = statistics.median(end - start for start, end in self.writes)
        say(
            f"{self.bucket}: {len(self.writes)} writes acknowledged, none lost; {len(self.failures)} requests failed; "
            f"median write latency {latency * 1000:.0f} ms; longest time without a write {self.longest_gap_s():.1f} s"
        )
        for failure in self.failures[:5]:
            say(f"{self.bucket}: failed: {failure}")

    def _request(self, writer: int, numbers: Iterator[int]) -> None:
        number, s3, choice = next(numbers), random.choice(self.gateways), random.random()
        path = f"{self.bucket}/{writer}-{number // REQUESTS_PER_KEY + random.randrange(3)}"
        try:
            if choice < 0.3:
                self._read(s3, path)
            else:
                self._write(s3, path, None if choice < 0.45 else f"{path} {number}\n".encode() * 20)
        except ConnectionRefusedError:
            pass  # A gateway that the script has stopped.
        except (OSError, ScriptError) as error:
            self.failures.append(str(error))

    def _write(self, s3: S3, path: str, body: bytes | None) -> None:
        start = time.monotonic()
        try:
            self.ledger.write(s3, path, body, is_multipart=random.random() < 0.1)
        except (OSError, ScriptError) as error:
            if not isinstance(error, ConnectionRefusedError):
                self.failed_writes.append((start, time.monotonic()))
            raise
        self.writes.append((start, time.monotonic()))

    def _read(self, s3: S3, path: str) -> bool:
        try:
            self.ledger.read(s3, path)
        except Violation as violation:
            self.violations.append(str(violation))
        return True
