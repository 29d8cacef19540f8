"""The order of a run. All systems of a workload are up together and take turns, so that drift affects them alike."""

import contextlib
import http.client
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from clients import Client, FidClient, S3Client
from measurement import profiled
from results import DULSE_BUILDS, KIB, LABELS, Case, Figure, Results, Round, size_label
from store import Store
from systems import STORES
from uploads import MEMORY_CASE, measure_uploads

from process import ScriptError
from servers import say

FAILURES = (ScriptError, OSError, http.client.HTTPException)
WARM_UP_S = 0.3
# A deployment's objects take at most this, and at most 60% of the free space.
MAX_DISK_BYTES = 48 << 30


@dataclass(frozen=True)
class Schedule:
    programs: dict[str, str]
    operations: Sequence[str]
    profile_directory: Path | None
    results: Results

    def run_s3(self, servers: int, sizes: Sequence[int]) -> None:
        names = [name for name in self.programs if name != "first-release"]
        cases = [Case("s3", servers, operation, size) for size in sizes for operation in self.operations]
        with self._deployed(names, cases, s3=True) as stores:
            limit = self._round_limit_bytes(len(names) * min(servers, 2) * max(sum(size > KIB for size in sizes), 1))
            at_start = [store.cpu_seconds() for store in stores]
            for size in sizes:
                self._compare([S3Client(store, size, limit) for store in stores], Case("s3", servers, "PUT", size))
            for store, start in zip(stores, at_start, strict=True):
                if not store.has_exited():
                    info = self.results.systems[store.name]
                    info.counted_cpu_seconds += store.counted_cpu_seconds
                    info.background_cpu_seconds += store.cpu_seconds() - start - store.counted_cpu_seconds

    def run_fid(self) -> None:
        names = [name for name in self.programs if name in (*DULSE_BUILDS, "seaweedfs")]
        cases = [Case("fid", 1, operation, KIB) for operation in self.operations]
        with self._deployed(names, cases, s3=False) as stores:
            limit = self._round_limit_bytes(len(names))
            self._compare([FidClient(store, KIB, limit) for store in stores], Case("fid", 1, "PUT", KIB))

    def run_memory(self) -> None:
        for name in (name for name in self.programs if name in ("dulse", "before")):
            with self._deployed([name], [MEMORY_CASE], s3=True) as stores:
                for store in stores:
                    with self._profiler(store, MEMORY_CASE):
                        _record(self.results.add(name, MEMORY_CASE), partial(measure_uploads, store))

    def _compare(self, clients: Sequence[Client], put: Case) -> None:
        if "PUT" in self.operations:
            self._take_turns(clients, put)
        else:
            for client in clients:
                _record(Figure(client.store.name, put), partial(client.run, "PUT", self.results.seconds))
        if "GET" in self.operations:
            self._take_turns(clients, put._replace(operation="GET"))

    def _take_turns(self, clients: Sequence[Client], case: Case) -> None:
        turns = [(client, self.results.add(client.store.name, case)) for client in clients]
        for client, figure in turns:
            _attempt(figure, "warm-up", partial(client.run, case.operation, WARM_UP_S))
        for _ in range(self.results.rounds):
            for client, figure in turns:
                _record(figure, partial(client.run, case.operation, self.results.seconds))
            turns = turns[1:] + turns[:1]
        # Sampling costs CPU, so the profiled round is an extra one.
        for client, figure in turns:
            if self.profile_directory and client.store.name == "dulse" and not figure.errors:
                with self._profiler(client.store, case):
                    _attempt(figure, "profiled round", partial(client.run, case.operation, self.results.seconds))

    def _profiler(self, store: Store, case: Case) -> contextlib.AbstractContextManager[None]:
        if not self.profile_directory or store.name != "dulse":
            return contextlib.nullcontext()
        size = size_label(case.size_bytes).replace(" ", "")
        name = f"{case.workload}-{case.servers}-{case.operation.lower()}-{size}.data"
        return profiled(store, self.profile_directory / name)

    def _round_limit_bytes(self, shares: int) -> int:
        budget = min(MAX_DISK_BYTES, shutil.disk_usage(os.environ["SCRATCH"]).free * 6 // 10)
        # The warm-up and the profiled round count as one more.
        return budget // (max(shares, 1) * (self.results.rounds + 1))

    @contextlib.contextmanager
    def _deployed(self, names: Sequence[str], cases: Sequence[Case], s3: bool) -> Iterator[list[Store]]:
        """The stores that started. The figures of the others are invalid."""
        with contextlib.ExitStack() as stack:
            stores = [STORES[name](name, self.programs[name], cases[0].servers, s3) for name in names]
            for store in stores:
                store.directory.mkdir()
                stack.callback(store.stop)
            launched = [store for store in stores if self._start(store, store.launch, cases)]
            ready = [store for store in launched if self._start(store, store.prepare, cases)]
            yield ready
            for store in ready:
                if any((figure := self.results.find(store.name, case)) and figure.errors for case in cases):
                    say(store.log_tails())

    def _start(self, store: Store, step: Callable[[], None], cases: Sequence[Case]) -> bool:
        try:
            step()
        except FAILURES as error:
            say(f"{LABELS[store.name]} did not start: {error}\n{store.log_tails()}")
            for case in cases:
                self.results.add(store.name, case).errors.append(f"did not start: {error}")
            return False
        return True


def _record(figure: Figure, run: Callable[[], Round]) -> None:
    if result := _attempt(figure, f"round {len(figure.rounds) + 1}", run):
        figure.rounds.append(result)
        say(
            f"{figure.case}: {LABELS[figure.system]}: {result.requests} requests in {result.seconds:.2f} s,"
            f" {result.value('cpu_us'):.1f} µs of CPU each, p99 {result.p99_ms:.1f} ms"
        )


def _attempt(figure: Figure, stage: str, run: Callable[[], Round]) -> Round | None:
    """Runs a round, unless the figure is already invalid. An error invalidates it."""
    if figure.errors:
        return None
    try:
        result = run()
        errors = result.errors
    except FAILURES as error:
        errors = [str(error) or repr(error)]
    if not errors:
        return result
    figure.errors += (f"{stage}: {error}" for error in errors)
    say(f"{figure.case}: {LABELS[figure.system]}: invalid: {'; '.join(figure.errors)}")
    return None
