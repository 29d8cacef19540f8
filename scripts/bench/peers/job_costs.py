"""What one job costs on dulse and on a peer, in rounds that alternate."""

import resource
import statistics
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from measurement import wait_until_idle
from page_cache import flush
from store import Store

ROUNDS = 5


@dataclass(frozen=True)
class Cost:
    elapsed_s: float
    server_cpu_s: float
    # The CPU time of the programs that the job ran.
    client_cpu_s: float
    # The bytes that the job reports: received, or added to the disk.
    size_bytes: int


Job = Callable[[], Cost]

MEASURES: Mapping[str, Callable[[Cost], float]] = {
    "elapsed, ms": lambda cost: 1e3 * cost.elapsed_s,
    "server CPU, ms": lambda cost: 1e3 * cost.server_cpu_s,
    "client CPU, ms": lambda cost: 1e3 * cost.client_cpu_s,
    "CPU, ms": lambda cost: 1e3 * (cost.server_cpu_s + cost.client_cpu_s),
    "MB": lambda cost: cost.size_bytes / 1e6,
}
HEADER = "| Job | Measure | dulse | Peer | Peer's | Ratio |\n|---|---|---|---|---|---|"


def _children_cpu_seconds() -> float:
    """Only children that have exited count, so the servers do not."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def cost_of(store: Store | None, action: Callable[[], object]) -> Cost:
    """An `action` that returns an integer reports that many bytes. The servers' CPU counts until they are idle."""
    if store:
        flush(store.directory)
    server_before = wait_until_idle(store) if store else 0.0
    client_before, started = _children_cpu_seconds(), time.monotonic()
    result = action()
    elapsed, client = time.monotonic() - started, _children_cpu_seconds() - client_before
    server = wait_until_idle(store) - server_before if store else 0.0
    return Cost(elapsed, server, client, result if isinstance(result, int) else 0)


def compare(name: str, ours: Job, peer: str, theirs: Job, *measures: str) -> None:
    """Prints a row for each measure, with the medians. The ratio is the peer's cost over dulse's."""
    rounds = [(ours(), theirs()) for _ in range(ROUNDS)]
    for measure in measures:
        our, their = (statistics.median(map(MEASURES[measure], costs)) for costs in zip(*rounds, strict=True))
        print(f"| {name} | {measure} | {our:,.1f} | {peer} | {their:,.1f} | {their / our:.2f} |", flush=True)
