"""Throughput of large PUTs and GETs in a bucket whose default encryption is SSE-S3, on dulse and on MinIO."""

import shutil
from collections.abc import Sequence
from functools import partial

from alternation import ratios, spread, take_turns
from encrypted_stores import EncryptedClient
from results import LABELS, MIB, Round
from store import Store

SIZE_BYTES = 16 * MIB
# All objects together take at most this, and at most half of the free space.
MAX_DISK_BYTES = 16 << 30


def compare(dulse: Store, minio: Store, rounds: int, seconds: float) -> str:
    """Returns a Markdown table."""
    budget_bytes = min(MAX_DISK_BYTES, shutil.disk_usage(dulse.directory).free // 2)
    clients = {}
    for store in (dulse, minio):
        # The warm-up counts as a round.
        clients[LABELS[store.name]] = EncryptedClient(store, SIZE_BYTES, budget_bytes // (2 * (rounds + 1)))
    lines = ["| SSE-S3, 16 MiB | dulse, MiB/s | MinIO, MiB/s | Ratio |", "|---|---|---|---|"]
    for method in ("PUT", "GET"):
        variants = {f"{label} {method}": partial(each.run, method) for label, each in clients.items()}
        ours, theirs = map(_mib_per_second, take_turns(variants, rounds, seconds).values())
        lines.append(f"| {method} | {spread(ours, 0)} | {spread(theirs, 0)} | {spread(ratios(ours, theirs), 2)} |")
    counts = " and ".join(f"{len(each.written)} of {label}" for label, each in clients.items())
    return "\n".join((*lines, "", f"All objects are reported as encrypted: {counts}."))


def _mib_per_second(rounds: Sequence[Round]) -> list[float]:
    return [each.value("mib_per_second") for each in rounds]
