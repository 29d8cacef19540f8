"""The figures of a benchmark that `scripts/check benchmarks` compares with those of the last release."""

import json
import os


def record_cost(name: str, value: float, noise: float = 0) -> None:
    """Less is better, and the name ends with the unit. A value below `noise` cannot be told from it."""
    if path := os.environ.get("COSTS"):
        with open(path, "a", encoding="utf-8") as file:
            print(json.dumps([name, value, noise]), file=file)
