"""Runs checks in random order until the time is over, the seeded ones again and again with new seeds."""

import math
import random
import time
from pathlib import Path

from .suite import Plan, Result, Run, Skip, Step, print_result, summarize

# More than a step can play.
SEEDS_PER_STEP = 10_000
MAX_STEP_MINUTES = 10
POLL_S = 0.1


def run_soak(seeded: Plan, once: Plan, directory: Path, seconds: float) -> int:
    """A step that has failed is not repeated. The one that runs at the end neither passes nor fails."""
    deadline, plan = time.monotonic() + seconds, {**seeded, **once}
    results = {label: step.result() for label, step in plan.items() if isinstance(step, Skip)}
    steps = {label: step for label, step in plan.items() if isinstance(step, Step)}
    waiting = random.sample(list(steps), len(steps))
    try:
        while waiting and (left_s := deadline - time.monotonic()) > 0:
            label = waiting.pop(0)
            if result := _run_until(deadline, label, _with_new_seeds(steps[label], left_s), directory):
                results[label] = result
                print_result(label, result)
                if label in seeded and result.outcome == "passed":
                    waiting.append(label)
            else:
                results.setdefault(label, Result("stopped", "the time was over before its end"))
    except KeyboardInterrupt:
        summarize(results)
        return 130
    return summarize({label: Result("skipped", "no time was left") for label in plan} | results)


def _with_new_seeds(step: Step, left_s: float) -> Step:
    seed = random.randrange(2**31)
    # Half of the time is left for a build, and for the seeds that are under way.
    minutes = min(MAX_STEP_MINUTES, left_s / 60 / 2)
    return step.with_values(SEED=str(seed), SEEDS=f"{seed}..{seed + SEEDS_PER_STEP}", MINUTES=f"{minutes:.2g}")


def _run_until(deadline: float, label: str, step: Step, directory: Path) -> Result | None:
    run = Run(label, step, directory)
    try:
        while not (result := run.result(math.inf)) and time.monotonic() < deadline:
            time.sleep(POLL_S)
        return result
    finally:
        run.end()
