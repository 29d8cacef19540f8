"""Whether the commits of several gateways overlap, on a PostgreSQL that is slow to commit."""

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from clients import S3Client
from results import DATABASE_GATEWAYS, KIB, MIB, Round
from store import ACCESS_KEY, Store
from systems import LOOPBACK, Dulse

from launcher import reserve_port
from postgres import Postgres
from s3_client import S3

COMMIT_MS = 5
# Enough for a gateway to always have a commit waiting, and few enough to leave the cores idle at times.
CONNECTIONS_PER_GATEWAY = 2


class Gateways(Dulse):
    """One `dulse server` and standalone gateways, which share a database."""

    database: Postgres

    def __init__(self, name: str, program: str, _servers: int, s3: bool) -> None:
        super().__init__(name, program, 1, s3)

    def environment(self, extra: Mapping[str, str] | None = None) -> dict[str, str]:
        return super().environment(extra) | {"DULSE_CATALOG_URL": self.database.url(self.name)}

    def launch(self) -> None:
        self.database.create_database(self.name)
        super().launch()
        keys = [f"--s3-access-key={ACCESS_KEY}", f"--s3-secret-key-file={self.directory / 'secret-key'}"]
        for _ in range(DATABASE_GATEWAYS - 1):
            port = reserve_port()
            self.gateways.append(f"{LOOPBACK}:{port}")
            self.spawn(["s3", f"--master={self.master}", f"--s3-port={port}", *keys])


class BatchCounter(S3Client):
    """Loads the first `count` gateways, and counts the database's write transactions."""

    def __init__(self, store: Store, count: int) -> None:
        super().__init__(store, KIB, 64 * MIB, count * CONNECTIONS_PER_GATEWAY)
        self.count = count

    def gateways(self) -> list[S3]:
        return self.store.clients()[: self.count]

    def put(self, seconds: float) -> Round:
        before = self._transactions()
        result = self.run("PUT", seconds)
        result.batches = self._transactions() - before
        return result

    def _transactions(self) -> int:
        """Only a transaction that writes gets an id."""
        return int(Gateways.database.sql("SELECT pg_snapshot_xmax(pg_current_snapshot())"))


@contextlib.contextmanager
def slow_database() -> Iterator[None]:
    with Postgres(Path(os.environ["SCRATCH"], "slow-database")) as Gateways.database:
        Gateways.database.delay_commits(COMMIT_MS)
        yield
