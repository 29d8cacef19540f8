"""Runs many checks, and keeps their logs and results in one directory. What has passed there is not repeated."""

import contextlib
import os
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

POLL_S = 0.05
# For an interrupted check to stop its servers and release its mounts.
CLEANUP_LIMIT_S = 90
LOG_TAIL_LINES = 30


@dataclass(frozen=True)
class Skip:
    reason: str


# By name, each check's command, or why it does not run.
Plan = Mapping[str, Sequence[str] | Skip]
# The digest of what the named check's result depends on, at the time of the call.
Inputs = Callable[[str], str]


class _Run:
    """A check in a process group of its own, so that nothing that it starts outlives it."""

    def __init__(self, name: str, command: Sequence[str], directory: Path, inputs: Inputs) -> None:
        self.name, self.inputs, self.digest, self.began = name, inputs, inputs(name), time.monotonic()
        self.log, self.mark = directory / f"{name}.log", directory / f"{name}.passed"
        self.mark.unlink(missing_ok=True)
        if self.log.exists():
            self.log.rename(directory / f"{name}.{len(list(directory.glob(f'{name}.*.log'))) + 1}.log")
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )

    def end(self) -> None:
        with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(self.process.pid, signal.SIGINT)
            self.process.wait(CLEANUP_LIMIT_S)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def result(self, limit_s: float) -> tuple[str, str] | None:
        """The outcome and its detail. None while the check runs within its limit."""
        # A child's CPU time is added to this process's counters when it is reaped.
        cpu_before_s = sum(os.times()[2:4])
        code, seconds = self.process.poll(), time.monotonic() - self.began
        if code is None and seconds < limit_s:
            return None
        self.end()
        cpu_s = sum(os.times()[2:4]) - cpu_before_s
        if code == 0 and self.inputs(self.name) != self.digest:
            return "FAILED", "the sources or the binary changed meanwhile: repeat the command"
        if code == 0:
            self.mark.write_text(self.digest)
            return "passed", f"{seconds:.0f} s, {cpu_s:.0f} s of CPU"
        print(*self.log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:], sep="\n")
        return "FAILED", f"{'no end' if code is None else f'exit status {code}'} after {seconds:.0f} s: see {self.log}"


def run_suite(plan: Plan, directory: Path, jobs: int, limit_s: float, inputs: Inputs, resumes: bool = True) -> int:
    """Runs `jobs` checks at a time, in the plan's order. Returns the exit status, which is 1 if none has passed."""
    directory.mkdir(parents=True, exist_ok=True)
    print(f"logs and results: {directory}", flush=True)
    began, results, waiting, running = time.monotonic(), {}, [], list[_Run]()
    for name, command in plan.items():
        if isinstance(command, Skip):
            results[name] = "skipped", command.reason
        elif resumes and (mark := directory / f"{name}.passed").exists() and mark.read_text() == inputs(name):
            results[name] = "passed", "in an earlier run"
        else:
            waiting.append((name, command))
    try:
        while waiting or running:
            if waiting and len(running) < jobs:
                running.append(_Run(*waiting.pop(0), directory, inputs))
                print(_line(running[-1].name, "started", ""), flush=True)
            time.sleep(POLL_S)
            for run in running.copy():
                if result := run.result(limit_s):
                    running.remove(run)
                    results[run.name] = result
                    print(_line(run.name, *result), flush=True)
    except KeyboardInterrupt:
        results |= {name: ("not run", "interrupted: repeat the command") for name in plan if name not in results}
    finally:
        for run in running:
            run.end()
    counts = Counter(outcome for outcome, _ in results.values())
    print("", *(_line(name, *results[name]) for name in sorted(plan, key=results.__getitem__, reverse=True)), sep="\n")
    print(f"{', '.join(f'{count} {outcome}' for outcome, count in counts.items())}; {time.monotonic() - began:.0f} s")
    return 130 if counts["not run"] else int(counts["FAILED"] > 0 or not counts["passed"])


def _line(name: str, outcome: str, detail: str) -> str:
    return f"{outcome:9}{name:23}{detail}".rstrip()
