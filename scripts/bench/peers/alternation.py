"""Rounds of several variants in rotating order, and their comparison with a baseline."""

import statistics
from collections.abc import Callable, Mapping, Sequence

from results import Round

from process import ScriptError
from servers import say

WARM_UP_S = 0.3

# Runs one round of the given length.
type Variant[R: Round] = Callable[[float], R]


def take_turns[R: Round](variants: Mapping[str, Variant[R]], rounds: int, seconds: float) -> dict[str, list[R]]:
    """Raises at the first round with a wrong response."""
    order = list(variants)
    results: dict[str, list[R]] = {name: [] for name in order}
    for name in order:
        _checked(name, variants[name](WARM_UP_S))
    for _ in range(rounds):
        for name in order:
            result = _checked(name, variants[name](seconds))
            say(f"{name}: {result.requests} requests in {result.seconds:.2f} s")
            results[name].append(result)
        order = order[1:] + order[:1]
    return results


def _checked[R: Round](name: str, result: R) -> R:
    if result.errors:
        raise ScriptError(f"{name}: {'; '.join(result.errors)}")
    return result


def spread(values: Sequence[float], decimals: int) -> str:
    """The median, with the minimum and maximum."""
    return f"{statistics.median(values):.{decimals}f} ({min(values):.{decimals}f}–{max(values):.{decimals}f})"


def ratios(values: Sequence[float], baseline: Sequence[float]) -> list[float]:
    """Round by round, so that drift cancels."""
    return [value / base for value, base in zip(values, baseline, strict=True)]
