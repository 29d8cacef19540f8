"""Writes and reads S3 objects while a cluster changes, and requires that no request fails and nothing is lost."""

import contextlib
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from commands import expect, passed, wait_until

BUCKET = "photos"
PAUSE_S = 0.1
MIN_OBJECTS = 20


class SteadyClient:
    def __init__(self, s3: Any) -> None:
        self.s3 = s3
        self._stored = 0
        self._latencies: list[float] = []
        self._retries = 0

    @contextlib.contextmanager
    def during(self, change: str) -> Iterator[None]:
        self._latencies, self._retries = [], 0
        stop, enough, started = threading.Event(), self._stored + MIN_OBJECTS, time.monotonic()
        with ThreadPoolExecutor() as executor:
            load = executor.submit(self._run, stop)
            try:
                yield
                wait_until("the client has written", lambda: load.done() or self._stored >= enough)
            finally:
                stop.set()
            load.result()
        requests = f"{len(self._latencies)} requests in {time.monotonic() - started:.0f} s"
        delays = f"{self._retries} retries, the slowest took {max(self._latencies):.1f} s"
        self.verify()
        passed(f"{change}: {requests}, none failed, {delays}; all {self._stored} objects are intact")

    def verify(self) -> None:
        for number in range(self._stored):
            self._read(number)

    def _run(self, stop: threading.Event) -> None:
        while not stop.wait(PAUSE_S):
            self._request(self.s3.put_object, self._stored, Body=_content(self._stored))
            self._stored += 1
            self._read(random.randrange(self._stored))

    def _read(self, number: int) -> None:
        found = self._request(self.s3.get_object, number)["Body"].read()
        expect(f"object {number} is intact", found == _content(number), True)

    def _request(self, operation: Any, number: int, **parameters: object) -> Any:
        started = time.monotonic()
        response = operation(Bucket=BUCKET, Key=str(number), **parameters)
        self._latencies.append(time.monotonic() - started)
        self._retries += response["ResponseMetadata"]["RetryAttempts"]
        return response


def _content(number: int) -> bytes:
    return random.Random(number).randbytes(3_000_000 if number % 100 == 0 else 20_000)
