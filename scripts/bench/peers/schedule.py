"""The order of a run. All systems of a workload are up together and take turns, so that drift affects them alike."""

import contextlib
import http.client
import os
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from clients import Client
from perf_record import profiled
from results import LABELS, Case, Figure, Results, Round
from store import Store

from process import ScriptError
from servers import say

FAILURES = (ScriptError, OSError, http.client.HTTPException)
WARM_UP_S = 0.3
# The objects of one figure take at most this, and at most 60% of the free space.
MAX_DISK_BYTES = 48 << 30


@dataclass(frozen=True)
class Schedule:
    programs: dict[str, str]
    operations: Sequence[str]
    profile_directory: Path | None
    results: Results

    def cases(self, put: Case) -> list[Case]:
        return [put._replace(operation=operation) for operation in self.operations]

    def compare(self, clients: Sequence[Client], put: Case) -> None:
        if "PUT" not in self.operations:
            for client in clients:
                _record(Figure(client.store.name, put), partial(client.run, "PUT", self.results.seconds))
        for case in self.cases(put):
            self.take_turns({client.store: partial(client.run, case.operation) for client in clients}, case)

    def take_turns(self, runs: Mapping[Store, Callable[[float], Round]], case: Case) -> None:
        """Each of `runs` measures a round of the given length."""
        self.alternate({(store, case): run for store, run in runs.items()})

    def alternate(self, runs: Mapping[tuple[Store, Case], Callable[[float], Round]]) -> None:
        """Like `take_turns`, for figures of several cases that are compared with each other."""
        turns = [(store, self.results.add(store.name, case), run) for (store, case), run in runs.items()]
        for _, figure, run in turns:
            _attempt(figure, "warm-up", partial(run, min(WARM_UP_S, self.results.seconds)))
        for _ in range(self.results.rounds):
            for _, figure, run in turns:
                _record(figure, partial(run, self.results.seconds))
            turns = turns[1:] + turns[:1]
        # Sampling costs CPU, so the profiled round is an extra one.
        for store, figure, run in turns:
            if self.profile_directory and store.name == "dulse" and not figure.errors:
                with self.profiler(store, figure.case):
                    _attempt(figure, "profiled round", partial(run, self.results.seconds))

    def profiler(self, store: Store, case: Case) -> contextlib.AbstractContextManager[None]:
        if not self.profile_directory or store.name != "dulse":
            return contextlib.nullcontext()
        name = "-".join([case.workload, str(case.servers), *case.request.lower().replace(",", "").split()])
        return profiled(store, self.profile_directory / f"{name}.data")

    def round_limit_bytes(self, shares: int) -> int:
        budget = min(MAX_DISK_BYTES, shutil.disk_usage(os.environ["SCRATCH"]).free * 6 // 10)
        # The warm-up and the profiled round count as one more.
        return budget // (max(shares, 1) * (self.results.rounds + 1))

    @contextlib.contextmanager
    def deployed(
        self,
        kinds: Mapping[str, type[Store]],
        cases: Sequence[Case],
        prefix: str = "",
        mount_disks: Callable[[Store], None] | None = None,
    ) -> Iterator[list[Store]]:
        """The stores that started. The figures of the others are invalid. `prefix` is for their directories."""
        with contextlib.ExitStack() as stack:
            names = [name for name in self.programs if name in kinds]
            stores = [kinds[name](name, self.programs[name], cases[0].servers, cases[0].is_s3) for name in names]
            for store in stores:
                store.directory = store.directory.with_name(prefix + store.name)
                store.directory.mkdir()
                stack.callback(store.stop)
                if mount_disks:
                    mount_disks(store)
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
