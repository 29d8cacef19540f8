"""Judges a benchmark by its costs beside those of the last release."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

FAILING_RATIO = 2
# A disturbance only raises a cost, so the lowest of several counts.
MAX_ROUNDS = 3


class Cost(NamedTuple):
    value: float
    noise: float = 0


class Measurement(NamedTuple):
    is_correct: bool
    costs: Mapping[str, Cost]


def compare(measure_released: Callable[[], Measurement], measure_current: Callable[[], Measurement]) -> str | None:
    """Measures in turn, and again while a cost has doubled. Returns why the benchmark fails, if it does."""
    before: dict[str, Cost] = {}
    now: dict[str, Cost] = {}
    for _ in range(MAX_ROUNDS):
        # A wrong result of the last release is not this tree's fault.
        _keep_lowest(before, measure_released())
        if not (current := measure_current()).is_correct:
            return "the benchmark has failed"
        _keep_lowest(now, current)
        if not (shared := [name for name in now if name in before]):
            return "no cost was measured for both builds"
        if not (doubled := [name for name in shared if _has_doubled(before[name], now[name])]):
            break
    print("\n| Cost | Last release | Now |\n|---|---|---|")
    for name, cost in now.items():
        print(f"| {name} | {f'{before[name].value:.4g}' if name in before else 'not measured'} | {cost.value:.4g} |")
    return f"at least {FAILING_RATIO} times the last release's cost: {'; '.join(doubled)}" if doubled else None


def _keep_lowest(lowest: dict[str, Cost], measurement: Measurement) -> None:
    for name, cost in measurement.costs.items():
        lowest[name] = min(cost, lowest.get(name, cost))


def _has_doubled(before: Cost, now: Cost) -> bool:
    return now.value > before.value and now.value >= FAILING_RATIO * max(before.value, before.noise)
