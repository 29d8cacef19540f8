"""Stores whose metadata can be in PostgreSQL, and rounds that count the database's work as theirs."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass

from measurement import Load, measure
from results import Round
from store import Store
from systems import DulseStore

from postgres import Postgres

# Durability keeps its defaults. The cache and the WAL limit default to sizes that no production server has.
POSTGRES_SETTINGS = {"shared_buffers": "1GB", "max_wal_size": "4GB", "max_connections": "200"}


def describe_postgres(server: Postgres) -> str:
    settings = ", ".join(f"{name}={value}" for name, value in POSTGRES_SETTINGS.items())
    return f"PostgreSQL {server.sql('SHOW server_version').split()[0]} with {settings}"


@dataclass(kw_only=True)
class CatalogRound(Round):
    """`cpu_seconds` includes `database_cpu_seconds`. Memory is that of the store alone."""

    database_cpu_seconds: float
    wal_bytes: int
    # At the end of the round: the kernel keeps no peak of it.
    anonymous_bytes: int

    @property
    def database_cpu_us(self) -> float:
        return self.database_cpu_seconds / self.requests * 1e6

    @property
    def store_cpu_us(self) -> float:
        return self.value("cpu_us") - self.database_cpu_us


class CatalogStore(Store):
    """With a `database`, the metadata is in that server's database `name`."""

    database: Postgres | None = None

    def cpu_seconds(self) -> float:
        return super().cpu_seconds() + self._database_cpu_seconds()

    def anonymous_bytes(self) -> int:
        return sum(process.memory_bytes("RssAnon") for process in self.processes)

    def sql(self, text: str) -> str:
        assert self.database
        return self.database.sql(text, self.name)

    def measure(self, load: Load) -> CatalogRound:
        wal_before = self._wal_position()
        own_before, database_before = super().cpu_seconds(), self._database_cpu_seconds()
        result = measure(self, load)
        database = self._database_cpu_seconds() - database_before
        result.cpu_seconds = super().cpu_seconds() - own_before + database
        return CatalogRound(
            **asdict(result),
            database_cpu_seconds=database,
            wal_bytes=self._wal_position() - wal_before,
            anonymous_bytes=self.anonymous_bytes(),
        )

    def _database_cpu_seconds(self) -> float:
        return self.database.cpu_seconds() if self.database else 0

    def _wal_position(self) -> int:
        return int(self.sql("SELECT pg_current_wal_insert_lsn() - '0/0'")) if self.database else 0


class CatalogDulse(CatalogStore, DulseStore):
    TABLE = "dulse_rows"

    def environment(self, extra: Mapping[str, str] | None = None) -> dict[str, str]:
        url = {"DULSE_CATALOG_URL": self.database.url(self.name)} if self.database else {}
        return super().environment(extra) | url
