"""The stages of catalog-scale. Each starts the servers that it needs, saves its results and stops them again."""

import contextlib
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from alternation import take_turns
from catalog_stores import CatalogRound, describe_postgres
from measurement import Load, send
from peers import describe_machine
from results import MIB
from scale_deployment import Backend, Deployment
from scale_objects import BODY_BYTES, list_pages, new_object_puts, paths, uniform_gets
from scale_results import CommandRun, Measurement, SavedResults
from store import running

from process import ScriptError
from programs import read_version
from s3_bulk import MAX_CONNECTIONS
from servers import say

BATCH_OBJECTS, BATCH_LIMIT_S = 50_000, 1800

Operation = Callable[[Deployment, float], Load]
# PUTs are last, so that their deferred work does not fall into the rounds of another operation.
OPERATIONS: dict[str, Operation] = {
    "GET": lambda deployment, seconds: uniform_gets(deployment, deployment.state.loaded_objects, seconds),
    "List page": lambda deployment, seconds: list_pages(deployment, deployment.state.loaded_objects, seconds),
    "PUT": lambda deployment, seconds: new_object_puts(deployment, BODY_BYTES, seconds),
}


def load(deployment: Deployment, objects: int) -> None:
    """Stores the missing objects in key order, which is the cheapest. The next run continues an interrupted one."""
    state = deployment.state
    if state.loaded_objects >= objects:
        return
    if state.loading_objects != objects:
        state.loading_objects, state.loading_position = objects, 0
    missing = sorted(paths(range(state.loaded_objects, objects)))

    def sign(first: int) -> list[str]:
        return list(deployment.client().links("PUT", missing[first : first + BATCH_OBJECTS]))

    with deployment.started(), ThreadPoolExecutor(1) as signer:
        targets = sign(state.loading_position)
        while targets:
            following = signer.submit(sign, state.loading_position + len(targets))
            _load_batch(deployment, targets)
            targets = following.result()
    state.loaded_objects, state.loading_position = objects, 0
    deployment.save_state()


def _load_batch(deployment: Deployment, targets: list[str]) -> None:
    state, began, cpu_before = deployment.state, time.monotonic(), deployment.cpu_seconds()
    stored = send(Load(deployment.s3_address, "PUT", targets, BODY_BYTES, MAX_CONNECTIONS, BATCH_LIMIT_S))
    if stored != len(targets):
        raise ScriptError(f"{deployment.name}: only {stored} of {len(targets)} PUTs in {BATCH_LIMIT_S} s")
    state.loading_position += stored
    state.load_peak_bytes = max(state.load_peak_bytes, deployment.peak_bytes())
    deployment.save_state()
    rate, cpu_us = stored / (time.monotonic() - began), (deployment.cpu_seconds() - cpu_before) / stored * 1e6
    cost = f"{rate:,.0f} per second, {cpu_us:.0f} µs of CPU each, peak RSS {state.load_peak_bytes // MIB} MiB"
    say(f"{deployment.name}: {state.loaded_objects + state.loading_position:,} objects, {cost}")


def measure(deployments: Sequence[Deployment], backend: Backend, rounds: int, seconds: float) -> dict[str, Measurement]:
    for deployment in deployments:
        _require_objects(deployment)
        if deployment.state.backend != backend:
            advice = "run the migrate stage first" if backend == "postgres" else "load a new directory"
            raise ScriptError(f"the {deployment.name} deployment's catalog is {deployment.state.backend}: {advice}")
    with contextlib.ExitStack() as servers:
        for deployment in deployments:
            _fill_page_cache(deployment.directory)
            servers.enter_context(deployment.started())
        results = {each.name: _measure_idle(each, f"{rounds} rounds of {seconds} s") for each in deployments}
        for label, operation in OPERATIONS.items():
            say(f"{label}, {backend}")
            variants = {each.name: partial(_round, each, operation) for each in deployments}
            for name, series in take_turns(variants, rounds, seconds).items():
                results[name].rounds[label] = series
    return results


def _fill_page_cache(directory: Path) -> None:
    """Reads the data once, so that the results do not depend on what ran before."""
    buffer = bytearray(MIB)
    for path in directory.rglob("*"):
        if path.is_file() and "pg_wal" not in path.parts:
            with path.open("rb", buffering=0) as file:
                while file.readinto(buffer):
                    pass


def _measure_idle(deployment: Deployment, schedule: str) -> Measurement:
    deployment.settle()
    setup = [describe_machine(deployment.directory), f"dulse {read_version('dulse', deployment.program)}", schedule]
    if deployment.database:
        setup.insert(-1, describe_postgres(deployment.database))
    memory = deployment.peak_bytes(), deployment.anonymous_bytes()
    return Measurement(". ".join(setup), deployment.object_count(), deployment.disk_bytes(), *memory)


def _round(deployment: Deployment, operation: Operation, seconds: float) -> CatalogRound:
    return deployment.measure(operation(deployment, seconds))


def migrate(deployment: Deployment, results: SavedResults) -> None:
    _require_objects(deployment)
    if deployment.state.backend == "postgres":
        say(f"{deployment.name}: already migrated")
        return
    name = deployment.name
    with deployment.postgres() as database:
        if not database.sql(f"SELECT 1 FROM pg_database WHERE datname = '{name}'"):
            database.create_database(name)
        # The gateway needs the URL before the catalog moves.
        deployment.database = database
        with running(deployment):
            deployment.settle()
            cost = deployment.time_command("catalog", "migrate", "--to=postgres", f"--catalog-url={database.url(name)}")
            deployment.state.backend = "postgres"
            deployment.save_state()
        rows = int(database.sql(f"VACUUM ANALYZE; CHECKPOINT; SELECT count(*) FROM {deployment.TABLE}", name))
    results.save_command(name, CommandRun("catalog migrate", "postgres", rows, "rows", cost))


def maintain(deployment: Deployment, command: Sequence[str], results: SavedResults) -> None:
    """Times `dulse s3 COMMAND` on the back end that has the catalog."""
    _require_objects(deployment)
    with deployment.started():
        deployment.settle()
        objects, cost = deployment.object_count(), deployment.time_command(*command)
    run = CommandRun(" ".join(command), deployment.state.backend, objects, "objects", cost)
    results.save_command(deployment.name, run)


def _require_objects(deployment: Deployment) -> None:
    if not deployment.state.loaded_objects:
        raise ScriptError(f"{deployment.directory} has no objects: run the load stage first, with the same --keep")
