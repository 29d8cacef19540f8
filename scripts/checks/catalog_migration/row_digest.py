"""SHA-256 digests of a catalog's keys and values, read from either back end without dulse's migration code."""

import hashlib
import itertools
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import backup_catalog
from catalog_deployment import CatalogDeployment
from postgres import Postgres
from process import ScriptError

# Access keys, identities, buckets, policies, objects, versions and uploads. Workers change the other rows.
TABLES = "aiGRPOblovu"

Row = tuple[bytes, bytes]


class RowDigest(NamedTuple):
    rows: int
    sha256: str


def embedded_rows(cluster: CatalogDeployment) -> Iterator[Row]:
    """A backup is the documented way to read these rows."""
    backup = cluster.directory / "backup"
    cluster.admin("backup", "create", backup)
    for key, value in backup_catalog.rows(backup):
        yield key.encode(), value.encode()
    shutil.rmtree(backup)


def postgres_rows(server: Postgres) -> Iterator[Row]:
    query = "COPY (SELECT encode(key, 'hex'), encode(value, 'hex') FROM dulse_rows ORDER BY key) TO STDOUT"
    with subprocess.Popen([*server.psql_command(), f"--command={query}"], stdout=subprocess.PIPE, text=True) as psql:
        for line in psql.stdout or ():
            key, value = line.split("\t")
            yield bytes.fromhex(key), bytes.fromhex(value)
    if psql.returncode:
        raise ScriptError(f"cannot read dulse_rows: psql exited with {psql.returncode}")


def of_unchanging(rows: Iterable[Row], busy_prefix: str, upload_ids: list[str]) -> RowDigest:
    """Leaves out the buckets whose names have `busy_prefix`, and the parts of all other uploads than these."""
    wanted = tuple(prefix.encode() for prefix in (*TABLES, *(f"p{upload}\0" for upload in upload_ids)))
    busy = busy_prefix.encode()
    return _digest((key, value) for key, value in rows if key.startswith(wanted) and not key.startswith(busy, 1))


def of_retired_database(server: Postgres) -> RowDigest:
    """What the migrate command prints: all rows but the back end's own, with each counter as one."""
    rows = _sum_counters(postgres_rows(server))
    return _digest((key, value) for key, value in rows if not key.startswith(b"#") and key not in (b"m", b"s"))


def _sum_counters(rows: Iterable[Row]) -> Iterator[Row]:
    """The key of a shard is its counter's, NUL, and one or two digits."""
    for is_counter, run in itertools.groupby(rows, lambda row: row[0].startswith(b"+")):
        if not is_counter:
            yield from run
            continue
        for key, shards in itertools.groupby(run, lambda row: row[0].rpartition(b"\0")[0]):
            fields = itertools.zip_longest(*(value.split() for _, value in shards), fillvalue=b"0")
            yield key, " ".join(str(sum(map(int, field))) for field in fields).encode()


def _digest(rows: Iterable[Row]) -> RowDigest:
    digest, count = hashlib.sha256(), 0
    for key, value in rows:
        digest.update(len(key).to_bytes(8) + key + len(value).to_bytes(8) + value)
        count += 1
    return RowDigest(count, digest.hexdigest())
