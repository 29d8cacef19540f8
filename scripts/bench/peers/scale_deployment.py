"""One dulse server and its own PostgreSQL server, whose data outlives the run."""

import contextlib
import json
import re
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Literal

from catalog_stores import POSTGRES_SETTINGS, CatalogDulse
from measurement import IDLE_SHARE
from store import BUCKET, running
from systems import LOOPBACK

from launcher import Process, wait_until
from postgres import Postgres
from process import ScriptError
from servers import get_json, request, say

Backend = Literal["embedded", "postgres"]

# A server keeps its address across runs. The ports are free because the run has its own network namespace.
FIRST_PORTS = {"small": 9100, "large": 9200}
SETTLE_LIMIT_S, COMMAND_LIMIT_S = 6000, 7200


def write_json(path: Path, value: Any) -> None:
    """An interrupted run leaves the old file or the new one."""
    staged = path.with_suffix(".new")
    staged.write_text(json.dumps(value, indent=1) + "\n")
    staged.replace(path)


@dataclass
class State:
    # The objects numbered below this exist. Measured PUTs add others.
    loaded_objects: int = 0
    # The size that an unfinished load is to reach, and how many of the missing objects it has stored.
    loading_objects: int = 0
    loading_position: int = 0
    load_peak_bytes: int = 0
    backend: Backend = "embedded"


@dataclass(frozen=True)
class CommandCost:
    seconds: float
    peak_bytes: int
    server_peak_bytes: int


class Deployment(CatalogDulse):
    FLAGS = ()

    def __init__(self, name: str, program: str, parent: Path) -> None:
        super().__init__(name, program, servers=1)
        self.directory = parent / name
        self.data, self._state_path = self.directory / "data", self.directory / "state.json"
        self.state = State(**json.loads(self._state_path.read_text())) if self._state_path.exists() else State()
        self.master, self.volume, self.s3_address = (f"{LOOPBACK}:{FIRST_PORTS[name] + offset}" for offset in range(3))
        self.masters, self.gateways = [self.master], [self.s3_address]

    def save_state(self) -> None:
        write_json(self._state_path, asdict(self.state))

    def postgres(self) -> Postgres:
        return Postgres(self.directory / "postgres", POSTGRES_SETTINGS)

    @contextlib.contextmanager
    def started(self) -> Iterator[None]:
        """Runs on the back end that has the catalog."""
        with self.postgres() if self.state.backend == "postgres" else contextlib.nullcontext() as database:
            self.database = database
            with running(self):
                yield

    def launch(self) -> None:
        addresses = self.master, self.volume, self.s3_address
        self.spawn_role("server", addresses, [f"--dir={self.data}", *self.server_flags()])

    def stop(self) -> None:
        """Shuts the server down, and keeps its data."""
        while self.processes:
            self.processes.pop().stop()

    def settle(self) -> None:
        """Waits for the work that follows a start, above all the scrub of the embedded catalog, even a stale one."""
        began = time.monotonic()
        wait_until(f"{self.name}: the catalog is scrubbed", self._is_scrubbed, SETTLE_LIMIT_S)
        wait_until(f"{self.name}: the server is idle", self._is_idle, SETTLE_LIMIT_S)
        say(f"{self.name}: idle after {time.monotonic() - began:.0f} s")

    def _is_scrubbed(self) -> bool:
        return bool(re.search(rb"^dulse_catalog_scrubs_total [1-9]", request(self.master, "GET", "/metrics")[2], re.M))

    def _is_idle(self) -> bool:
        before = self.cpu_seconds()
        time.sleep(1)
        return self.cpu_seconds() - before < IDLE_SHARE

    def object_count(self) -> int:
        """Raises if the bucket has fewer objects than were loaded."""

        def count() -> int:
            usage = json.loads(self.run("s3", "usage", BUCKET, "--json", f"--master={self.master}"))
            if (usage["objects"] or 0) < self.state.loaded_objects:
                raise ScriptError(f"its usage is {usage}")
            return int(usage["objects"])

        return wait_until(f"{self.name}: the bucket has {self.state.loaded_objects} objects", count)

    def disk_bytes(self) -> dict[str, int]:
        """By the label that the report shows."""
        volumes = sum(volume["Size"] for volume in get_json(self.volume, "/status")["Volumes"])
        sizes = {"Volumes and their indexes": volumes + sum(path.stat().st_size for path in self.data.glob("*.idx"))}
        if self.database:
            heap, index = self.sql(f"SELECT pg_table_size('{self.TABLE}'), pg_indexes_size('{self.TABLE}')").split("|")
            return sizes | {"Catalog heap": int(heap), "Catalog index": int(index)}
        # A small catalog has no file yet: its rows are only in the Raft log.
        files = [path.stat() for path in self.data.glob("master/catalog.redb")]
        allocated, length = sum(file.st_blocks * 512 for file in files), sum(file.st_size for file in files)
        return sizes | {"Catalog file, allocated": allocated, "Catalog file, length": length}

    def time_command(self, *arguments: str) -> CommandCost:
        """Runs `dulse s3 ARGUMENTS`."""
        command = [self.program, "s3", *arguments, f"--master={self.master}"]
        child = Process(self.directory / "command.log", command, self.environment())
        self.reset_peak_memory()
        seconds, peak_bytes = child.run_measured(COMMAND_LIMIT_S)
        say(child.output()[-1500:].strip())
        return CommandCost(seconds, peak_bytes, self.peak_bytes())
