"""Measures what event notifications cost, on both catalog back ends and beside MinIO.

    scripts/check event-cost [OPTIONS]

    --workloads LIST  of cpu,delay,backlog
    --before BINARY   an earlier build, to compare unsubscribed PUTs with
    --puts N          PUTs of 1 KiB per round (default 10000); half as many on PostgreSQL, and a tenth for MinIO
    --rounds N        rounds per figure (default 5)
    --backlog N       events in the backlog (default 1000000)

cpu: server CPU, with PostgreSQL's, for a PUT to a bucket without a subscription, for one whose event is only queued,
for the later delivery of that event to a webhook, and for a PUT with live delivery. MinIO queues in a `queue_dir`; its
default, a queue in memory, is measured with live delivery. The variants take turns. A figure is the median of its
rounds, with their minimum and maximum, and ratios are taken round by round.

delay: from the start of a PUT to the arrival of its event, for 200 PUTs at random intervals of 20 ms on average.

backlog: peak resident memory of a new server with the embedded catalog, while the webhook is down and while the
backlog is then delivered.

The check fails on a wrong response or a missing event. Needs wrk, PostgreSQL, iproute2, and root: all servers run in a
network namespace that has only loopback. MINIO names MinIO's binary; by default it is installed with micromamba.
"""

import argparse
import contextlib
import os
import random
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

from alternation import ratios, spread
from catalog_stores import POSTGRES_SETTINGS, CatalogDulse, describe_postgres
from event_stores import IN_MEMORY, LIVE, QUEUED, EventDulse, EventMinio, EventStore, cpu_us, new_keys, puts
from peers import describe_machine, list_of
from results import KIB, MIB
from store import BUCKET, Store, running

from entry import run_check
from event_webhook import Webhook
from isolation import isolate
from postgres import Postgres
from process import ScriptError
from programs import executable, find_program, read_version
from s3_sample import call
from servers import say

WORKLOADS = ("cpu", "delay", "backlog")
SYSTEMS = {"embedded": "dulse", "postgresql": "dulse on PostgreSQL", "minio": "MinIO"}
# Slower systems get fewer PUTs, so that rounds are of similar length.
PUT_DIVISORS = {"postgresql": 2, "postgresql_before": 2, "minio": 10}
DELIVERY = "delivery"
VARIANTS = {
    BUCKET: "Unsubscribed PUT",
    QUEUED: "PUT, event queued",
    LIVE: "PUT, event delivered",
    IN_MEMORY: "PUT, event delivered from memory",
    DELIVERY: "Delivery of a queued event",
}
WARM_UP_PUTS, DELAY_PUTS, DELAY_INTERVAL_S, BACKLOG_BATCH = 200, 200, 0.02, 100_000

# The µs of each round, by system and variant.
Costs = Mapping[tuple[str, str], Sequence[float]]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check event-cost", usage="%(prog)s [OPTIONS]; see --help")
    parser.add_argument("--workloads", type=list_of({name: name for name in WORKLOADS}), default=WORKLOADS)
    parser.add_argument("--before", type=executable)
    parser.add_argument("--puts", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--backlog", type=int, default=1_000_000)
    options = parser.parse_args()
    if options.puts < 500 or options.rounds < 1 or options.backlog < 1:
        parser.error("--puts must be at least 500, and --rounds and --backlog positive")
    return options


def run_round(store: Store, bucket: str, count: int) -> dict[str, float]:
    keys = new_keys(count)
    write = puts(store, bucket, keys)
    if bucket == BUCKET or not isinstance(store, EventStore):
        return {bucket: cpu_us(store, count, write)}
    receive = partial(store.receive, keys)
    if bucket != QUEUED:
        return {bucket: cpu_us(store, count, write, receive)}
    store.hold()
    queueing = cpu_us(store, count, write)
    if early := list(store.webhook.take()):
        raise ScriptError(f"{store.name} sent {len(early)} events that should have waited")
    return {QUEUED: queueing, DELIVERY: cpu_us(store, count, store.release, receive)}


def measure_cpu(stores: Sequence[Store], count: int, rounds: int) -> Costs:
    turns = [(store, bucket) for store in stores for bucket in (BUCKET, *getattr(store, "BUCKETS", ()))]
    for store, bucket in turns:
        run_round(store, bucket, WARM_UP_PUTS)
    costs = defaultdict(list)
    for _ in range(rounds):
        for store, bucket in turns:
            for variant, cost in run_round(store, bucket, count // PUT_DIVISORS.get(store.name, 1)).items():
                say(f"{store.name}: {VARIANTS[variant]}: {cost:.0f} µs")
                costs[store.name, variant].append(cost)
        turns.reverse()
    return dict(costs)


def cpu_table(costs: Costs) -> Iterator[str]:
    def row(title: str, cells: Sequence[Sequence[float]], decimals: int) -> str:
        return f"| {title} | {' | '.join(spread(cell, decimals) if cell else '' for cell in cells)} |"

    def over(cost: tuple[str, str], baseline: tuple[str, str]) -> list[float]:
        return ratios(costs[cost], costs[baseline]) if cost != baseline and {cost, baseline} <= set(costs) else []

    yield f"| Measure | {' | '.join(SYSTEMS.values())} |\n|---|---|---|---|"
    for variant, title in VARIANTS.items():
        yield row(f"{title}, CPU µs", [costs.get((name, variant), []) for name in SYSTEMS], 0)
    yield row("Queued events delivered per CPU second", [[1e6 / us for us in costs[n, DELIVERY]] for n in SYSTEMS], 0)
    yield row("The same over MinIO", [over(("minio", DELIVERY), (name, DELIVERY)) for name in SYSTEMS], 2)
    for variant in (QUEUED, LIVE):
        yield row(f"{VARIANTS[variant]}, over unsubscribed", [over((n, variant), (n, BUCKET)) for n in SYSTEMS], 2)
    yield row("Unsubscribed PUT over `--before`", [over((n, BUCKET), (f"{n}_before", BUCKET)) for n in SYSTEMS], 2)


def measure_delay(store: EventStore, bucket: str) -> str:
    began = {}
    for key in new_keys(DELAY_PUTS):
        time.sleep(random.expovariate(1 / DELAY_INTERVAL_S))
        began[key] = time.monotonic()
        call(store.client(), "PUT", f"{bucket}/{key}", bytes(KIB))
    delays_ms = [(arrived - began[key]) * 1e3 for key, arrived in store.receive(list(began)).items()]
    label = SYSTEMS[store.name] + (", queue in memory" if bucket == IN_MEMORY else "")
    p99_ms = statistics.quantiles(delays_ms, n=100, method="inclusive")[-1]
    return f"| {label} | {statistics.median(delays_ms):.0f} | {p99_ms:.0f} |"


def measure_backlog(store: EventDulse, count: int) -> None:
    keys = new_keys(count)
    store.webhook.kill9()
    for start in range(0, count, BACKLOG_BATCH):
        puts(store, LIVE, keys[start : start + BACKLOG_BATCH])()
        say(f"{store.backlog()} events queued, peak {store.peak_bytes() / MIB:.0f} MiB")
    store.wait(f"the backlog is {count}", lambda: store.backlog() == count)
    print(f"\nPeak memory while {count} events are queued: {store.peak_bytes() / MIB:.0f} MiB", flush=True)
    store.reset_peak_memory()
    store.webhook.start()
    began = time.monotonic()
    seconds = max(store.receive(keys).values()) - began
    print(f"Peak memory while they are delivered, in {seconds:.0f} s: {store.peak_bytes() / MIB:.0f} MiB")


@contextlib.contextmanager
def deployed(store: Store, webhook: Webhook) -> Iterator[None]:
    """Each store on PostgreSQL has its own, because the database's CPU counts as the store's."""
    with contextlib.ExitStack() as stack:
        if isinstance(store, EventStore):
            store.webhook = webhook
        if isinstance(store, CatalogDulse) and store.name.startswith("postgresql"):
            store.database = stack.enter_context(Postgres(store.directory.with_suffix(".db"), POSTGRES_SETTINGS))
            store.database.create_database(store.name)
            say(f"{store.name}: {describe_postgres(store.database)}")
        stack.enter_context(running(store))
        yield


def compare(programs: Mapping[str, str], webhook: Webhook, options: argparse.Namespace) -> None:
    stores: list[Store] = []
    for name in ("embedded", "postgresql"):
        if options.before:
            stores.append(CatalogDulse(f"{name}_before", options.before, servers=1))
        stores.append(EventDulse(name, programs["dulse"], servers=1))
    stores.append(minio := EventMinio("minio", programs["minio"], servers=1))
    with contextlib.ExitStack() as stack:
        for store in stores:
            stack.enter_context(deployed(store, webhook))
        if "cpu" in options.workloads:
            print("", *cpu_table(measure_cpu(stores, options.puts, options.rounds)), sep="\n", flush=True)
        if "delay" in options.workloads:
            rows = [measure_delay(store, LIVE) for store in stores if isinstance(store, EventStore)]
            rows.append(measure_delay(minio, IN_MEMORY))
            print("\n| Delay | Median, ms | p99, ms |\n|---|---|---|", *rows, sep="\n", flush=True)


def main() -> None:
    options, scratch = parse_options(), Path(os.environ["SCRATCH"])
    is_compared = {"cpu", "delay"} & set(options.workloads)
    programs = {name: find_program(name) for name in (("dulse", "minio") if is_compared else ("dulse",))}
    isolate(scratch)
    versions = "; ".join(f"{name} {read_version(name, program)}" for name, program in programs.items())
    print(f"{describe_machine(scratch)}. {versions}. {options.rounds} rounds.", flush=True)
    with Webhook(scratch) as webhook:
        if is_compared:
            compare(programs, webhook, options)
        if "backlog" in options.workloads:
            store = EventDulse("backlog", programs["dulse"], servers=1)
            with deployed(store, webhook):
                measure_backlog(store, options.backlog)


if __name__ == "__main__":
    run_check(main)
