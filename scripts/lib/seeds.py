"""Plays seeded histories side by side, each in a process and a network namespace of its own."""

import argparse
import multiprocessing
import os
import shutil
import signal
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from multiprocessing.connection import Connection, wait
from pathlib import Path

from isolation import isolate
from process import ScriptError

# Starting a cluster is the costliest part of a seed.
START_GAP_S = 0.5
SEED_LIMIT_S = 1800
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Violation(Exception):
    def __init__(self, kind: str, detail: str) -> None:
        super().__init__(detail)
        self.kind = kind


@dataclass
class Journal:
    seed: int
    steps: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    # The kind of violation. None if the seed has passed.
    kind: str | None = None

    def note(self, text: str) -> None:
        self.steps.append(f"  {text}")


# Plays a seed in an empty directory.
Play = Callable[[Journal, Path], None]


def parse_seeds(text: str) -> list[int]:
    """Ranges such as 0..300, without their end, and single seeds."""
    seeds: set[int] = set()
    for part in text.split(","):
        first, dots, end = part.partition("..")
        if not (listed := range(int(first), int(end) if dots else int(first) + 1)):
            raise argparse.ArgumentTypeError(f"{part} contains no seed: the end is not included")
        seeds.update(listed)
    return sorted(seeds)


def play_seeds(
    check: str, play: Play, seeds: Sequence[int], jobs: int, verbose: bool = False, minutes: float | None = None
) -> list[Journal]:
    """Prints the steps of each seed that fails, and then these seeds by kind.

    With `minutes`, no seed begins after that time, or after a violation.
    """
    for number in STOP_SIGNALS:
        signal.signal(number, _interrupt)
    journals, waiting, began = [], list(seeds), time.monotonic()
    for journal in _in_processes(play, waiting, jobs):
        journals.append(journal)
        if minutes and (journal.kind or time.monotonic() - began > 60 * minutes):
            waiting.clear()
        if journal.kind or verbose:
            replay = f"  replay: scripts/check {check} --seeds {journal.seed}\n"
            print(f"seed {journal.seed}: {journal.kind or 'passed'}", *journal.steps, replay, sep="\n", flush=True)
    failed = {journal.seed: journal.kind for journal in journals if journal.kind}
    for kind, count in Counter(failed.values()).most_common():
        print(f"{count:4} {kind}: seeds {', '.join(str(seed) for seed in sorted(failed) if failed[seed] == kind)}")
    counts = sum((journal.counts for journal in journals), Counter[str]())
    print(f"{len(journals)} seeds, {len(failed)} failed", *(f"{n} {name}" for name, n in counts.items()), sep="; ")
    return journals


def _work(play: Play, seed: int, results: Connection) -> None:
    journal, scratch = Journal(seed), Path(os.environ["SCRATCH"]).resolve() / str(seed)
    scratch.mkdir()
    try:
        isolate(scratch)
        signal.signal(signal.SIGALRM, _give_up)
        signal.alarm(SEED_LIMIT_S)
        play(journal, scratch)
    except Exception as error:
        journal.kind = error.kind if isinstance(error, Violation) else "error"
        detail = str(error) if isinstance(error, Violation | ScriptError) else traceback.format_exc()
        journal.note(detail.replace("\n", "\n  "))
    signal.alarm(0)
    shutil.rmtree(scratch, ignore_errors=True)
    results.send(journal)


def _give_up(*_: object) -> None:
    raise ScriptError(f"the seed did not end within {SEED_LIMIT_S} s")


def _interrupt(*_: object) -> None:
    """Only the first signal counts, so that a second cannot keep the servers from being stopped."""
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: None)
    sys.exit(130)


def _in_processes(play: Play, waiting: list[int], jobs: int) -> Iterator[Journal]:
    running: dict[Connection, tuple[int, multiprocessing.process.BaseProcess]] = {}
    context = multiprocessing.get_context("fork")
    try:
        while waiting or running:
            if waiting and len(running) < jobs:
                seed, (receiver, sender) = waiting.pop(0), context.Pipe(duplex=False)
                running[receiver] = (seed, context.Process(target=_work, args=(play, seed, sender)))
                running[receiver][1].start()
                sender.close()
            ended = wait(list(running), START_GAP_S)
            for receiver in [receiver for receiver in running if receiver in ended]:
                seed, process = running.pop(receiver)
                try:
                    result = receiver.recv()
                except EOFError:
                    result = Journal(seed, ["  its process has died"], kind="error")
                process.join()
                yield result
    finally:
        for _, process in running.values():
            process.terminate()
        for _, process in running.values():
            process.join()
