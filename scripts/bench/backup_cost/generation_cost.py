"""The space that the generations of a growing store take, and what it costs to serve one of them."""

import json
import re
import time
from pathlib import Path
from typing import NamedTuple

import s3_bulk
from filled_stores import BUCKET, Store
from launcher import Process, environment, run
from process import ScriptError
from s3_client import S3

GENERATIONS = 7
START_LIMIT_S = 600
EXPORT = re.compile(r"^export (\w+)=(\S+)\n", re.MULTILINE)
S3_VARIABLES = ("AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")


class Serving(NamedTuple):
    start_seconds: float
    peak_bytes: int
    written_bytes: int


class GenerationCost(NamedTuple):
    """`single_bytes` is the size of a new backup of the last generation's state."""

    all_bytes: int
    single_bytes: int
    oldest: Serving
    latest: Serving


def complete_generations(store: Store, directory: Path) -> list[int]:
    """Their numbers, oldest first."""
    listed = json.loads(run(store.server.binary, "backup", "generations", directory, "--json"))["generations"]
    return [generation["number"] for generation in listed if generation["state"] == "complete"]


def measure_generations(store: Store, objects: int, growth_percent: float) -> GenerationCost:
    directory = store.directory / "generations"
    added = max(1, round(objects * growth_percent / 100))
    for turn in range(GENERATIONS):
        if turn:
            s3_bulk.store(store.server.s3, BUCKET, added, first=objects + (turn - 1) * added)
        store.admin("backup", "create", directory, "--name=nightly", f"--keep-last={GENERATIONS}")
    numbers = complete_generations(store, directory)
    if len(numbers) != GENERATIONS:
        raise ScriptError(f"{GENERATIONS} runs left the complete generations {numbers}")
    run(store.server.binary, "backup", "verify", directory)
    single = store.directory / "single"
    store.admin("backup", "create", single)
    store.server.stop()
    oldest = _serve(store, directory, numbers[0], objects)
    latest = _serve(store, directory, numbers[-1], objects + (GENERATIONS - 1) * added)
    return GenerationCost(_allocated_bytes(directory), _allocated_bytes(single), oldest, latest)


def _serve(store: Store, directory: Path, generation: int, objects: int) -> Serving:
    """Lists the whole bucket, and downloads a sample of it."""
    command = (store.server.binary, "backup", "serve", directory, f"--at={generation}")
    server = Process(
        store.directory / f"serve-{generation}.log", command, environment() | {"TMPDIR": str(store.directory)}
    )
    began = time.monotonic()
    with server:
        server.wait_until("it prints its credentials", lambda: _client_of(server), START_LIMIT_S)
        start_seconds = time.monotonic() - began
        # `wchar` also counts responses, and `write_bytes` misses files in memory.
        written_at_start = _io_counter(server, "wchar")
        client = _client_of(server)
        assert client
        s3_bulk.verify(client, BUCKET, objects)
        return Serving(start_seconds, server.memory_bytes(), max(written_at_start, _io_counter(server, "write_bytes")))


def _client_of(server: Process) -> S3 | None:
    variables = dict(EXPORT.findall(server.output()))
    if not all(name in variables for name in S3_VARIABLES):
        return None
    url, access_key, secret_key = (variables[name] for name in S3_VARIABLES)
    return S3(url.removeprefix("http://"), access_key, secret_key)


def _io_counter(process: Process, name: str) -> int:
    counters = dict(line.split(": ") for line in Path(f"/proc/{process.pid}/io").read_text().splitlines())
    return int(counters[name])


def _allocated_bytes(directory: Path) -> int:
    return sum(512 * path.stat().st_blocks for path in directory.rglob("*"))
