"""Clients and watchers that run beside a check."""

import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Self


class Background:
    """Repeats each step in a thread of its own while the context is open. Leaving it raises what has ended a step."""

    def __init__(self, pause_s: float, *steps: Callable[[], object]) -> None:
        self.stopping = threading.Event()
        self._pause_s, self._steps, self._pool = pause_s, steps, ThreadPoolExecutor(len(steps))
        self._threads: list[Future[None]] = []

    def __enter__(self) -> Self:
        self._threads = [self._pool.submit(self._repeat, step) for step in self._steps]
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self._pool.shutdown()
        self.check()

    def check(self) -> None:
        """Raises the exception that has ended a step, if any."""
        for thread in self._threads:
            if thread.done():
                thread.result()

    def _repeat(self, step: Callable[[], object]) -> None:
        while not self.stopping.wait(self._pause_s):
            step()
