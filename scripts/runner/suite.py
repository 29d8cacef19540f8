"""Runs many checks, and keeps their logs and results in one directory. What has passed there is not repeated."""

import contextlib
import os
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from string import Template
from typing import NamedTuple, Self

POLL_S = 0.05
# For an interrupted check to stop its servers and release its mounts.
CLEANUP_LIMIT_S = 90
LOG_TAIL_LINES = 30


class Result(NamedTuple):
    outcome: str
    detail: str


@dataclass(frozen=True)
class Skip:
    reason: str
    fails: bool = False

    def result(self) -> Result:
        return Result("FAILED" if self.fails else "skipped", self.reason)


@dataclass(frozen=True)
class Step:
    check: str
    command: Sequence[str]
    # Nothing else runs meanwhile.
    is_alone: bool = False

    def with_values(self, **values: str) -> Self:
        """Replaces each argument's $NAME."""
        return replace(self, command=[Template(word).safe_substitute(values) for word in self.command])


# By the label of its log, each step or why it does not run.
Plan = Mapping[str, Step | Skip]
# The digest of what a step's result depends on, at the time of the call.
Inputs = Callable[[Step], str]


class Run:
    """A check in a process group of its own, so that nothing that it starts outlives it."""

    def __init__(self, name: str, step: Step, directory: Path) -> None:
        self.name, self.step, self.began, self.log = name, step, time.monotonic(), directory / f"{name}.log"
        print_result(name, Result("started", " ".join(step.command[2:])))
        if self.log.exists():
            self.log.rename(directory / f"{name}.{len(list(directory.glob(f'{name}.*.log'))) + 1}.log")
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                step.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )

    def end(self) -> None:
        with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(self.process.pid, signal.SIGINT)
            self.process.wait(CLEANUP_LIMIT_S)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def result(self, limit_s: float) -> Result | None:
        """None while the check runs within its limit."""
        # A child's CPU time is added to this process's counters when it is reaped.
        cpu_before_s = sum(os.times()[2:4])
        code, seconds = self.process.poll(), time.monotonic() - self.began
        if code is None and seconds < limit_s:
            return None
        self.end()
        cpu_s = sum(os.times()[2:4]) - cpu_before_s
        if code == 0:
            return Result("passed", f"{seconds:.0f} s, {cpu_s:.0f} s of CPU")
        print(*self.log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:], sep="\n")
        cause = "no end" if code is None else f"exit status {code}"
        return Result("FAILED", f"{cause} after {seconds:.0f} s: see {self.log}")


def run_suite(
    plan: Plan,
    directory: Path,
    jobs: int,
    limit_s: float,
    inputs: Inputs,
    resumes: bool = True,
    prints_logs: bool = False,
) -> int:
    """Runs `jobs` steps at a time, in the plan's order. Returns the exit status."""
    results, waiting = {}, []
    marks = {name: directory / f"{name}.passed" for name in plan}
    for name, step in plan.items():
        if isinstance(step, Skip):
            results[name] = step.result()
        elif resumes and marks[name].exists() and marks[name].read_text() == inputs(step):
            results[name] = Result("passed", "in an earlier run")
        else:
            waiting.append((name, step))
    # With the inputs that each began with.
    running: dict[Run, str] = {}
    try:
        while waiting or running:
            if waiting and _may_run_together([waiting[0][1], *(run.step for run in running)], jobs):
                name, step = waiting.pop(0)
                marks[name].unlink(missing_ok=True)
                digest = inputs(step)
                running[Run(name, step, directory)] = digest
            time.sleep(POLL_S)
            for run in list(running):
                if result := run.result(limit_s):
                    results[run.name] = _keep_pass(result, marks[run.name], running.pop(run), inputs(run.step))
                    if prints_logs and result.outcome == "passed":
                        print(run.log.read_text(errors="replace"))
                    print_result(run.name, results[run.name])
    except KeyboardInterrupt:
        results |= {name: Result("not run", "interrupted: repeat the command") for name in plan if name not in results}
    finally:
        for run in running:
            run.end()
    return summarize(results)


def _may_run_together(steps: Sequence[Step], jobs: int) -> bool:
    return len(steps) <= (1 if any(step.is_alone for step in steps) else jobs)


def _keep_pass(result: Result, mark: Path, inputs_before: str, inputs_after: str) -> Result:
    if result.outcome == "passed":
        if inputs_before != inputs_after:
            return Result("FAILED", "its files changed meanwhile: repeat the command")
        mark.write_text(inputs_before)
    return result


def summarize(results: Mapping[str, Result]) -> int:
    """Returns the exit status, which is also 1 if nothing has passed."""
    print()
    for name in sorted(results, key=results.__getitem__, reverse=True):
        print_result(name, results[name])
    counts = Counter(outcome for outcome, _ in results.values())
    print(", ".join(f"{count} {outcome}" for outcome, count in counts.items()))
    return 130 if counts["not run"] else int(counts["FAILED"] > 0 or not counts["passed"])


def print_result(name: str, result: Result) -> None:
    print(f"{result.outcome:9}{name:28}{result.detail}".rstrip(), flush=True)
