"""Rewrites policies for MinIO, which refuses the `IfExists` operators."""

import itertools
from collections.abc import Iterator, Sequence

from aws_clients import Statement

Condition = tuple[str, str, list[str]]


def conditions(statement: Statement) -> Iterator[Condition]:
    """The operator, key and values of each condition."""
    for operator, keys in statement.get("Condition", {}).items():
        for key, values in keys.items():
            yield operator, key, values


def without_if_exists(policy: Sequence[Statement]) -> list[Statement]:
    """An equivalent policy, with one statement for the case that the key exists and one for the case that it does not.

    No statement may use a key twice.
    """
    return [
        _with_conditions(statement, chosen)
        for statement in policy
        for chosen in itertools.product(*map(_alternatives, conditions(statement)))
    ]


def _alternatives(condition: Condition) -> list[Condition]:
    operator, key, values = condition
    if not operator.endswith("IfExists"):
        return [condition]
    return [(operator.removesuffix("IfExists"), key, values), ("Null", key, ["true"])]


def _with_conditions(statement: Statement, chosen: Sequence[Condition]) -> Statement:
    block: dict[str, dict[str, list[str]]] = {}
    for operator, key, values in chosen:
        block.setdefault(operator, {})[key] = values
    return {**statement, "Condition": block} if block else statement
