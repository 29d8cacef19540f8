"""Reads the catalog in a backup directory, a base and its increments, without dulse's code."""

import heapq
import itertools
import json
from collections.abc import Iterator
from operator import itemgetter
from pathlib import Path


def increments(backup: Path) -> list[Path]:
    """Oldest first."""
    return sorted(backup.glob("catalog.*.jsonl"), key=lambda path: int(path.name.split(".")[1]))


def files(backup: Path) -> list[Path]:
    """Those with rows, oldest first. There is none before the first run."""
    return [*backup.glob("catalog.jsonl"), *increments(backup)]


def rows(backup: Path) -> Iterator[tuple[str, str]]:
    """The keys and values that a restore gets, in key order."""
    # The merge is stable, so a key's newest entry comes first.
    merged = heapq.merge(*map(_entries, reversed(files(backup))), key=itemgetter(0))
    for key, entries in itertools.groupby(merged, itemgetter(0)):
        _, value = next(entries)
        if value is not None:
            yield key, value


def _entries(path: Path) -> Iterator[tuple[str, str | None]]:
    with path.open(encoding="utf-8") as lines:
        yield from map(json.loads, lines)
