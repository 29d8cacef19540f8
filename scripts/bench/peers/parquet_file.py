"""A Parquet file of random integers, which pyarrow writes, uploads and reads with its defaults."""

import random
import time
from pathlib import Path

import pyarrow
import pyarrow.fs
import pyarrow.parquet
from large_object import PATH, call
from measurement import Meter
from page_cache import evict, require_cold
from results import MIB, Round
from store import ACCESS_KEY, SECRET_KEY, Store

from s3_client import REGION

# With its dictionary pages, the file has 500 MiB.
COLUMNS, ROWS = 64, 990_000


class ParquetFile:
    def __init__(self, path: Path, row_group_rows: int | None) -> None:
        self.path = path
        table = pyarrow.table({str(column): _values(column) for column in range(COLUMNS)})
        pyarrow.parquet.write_table(table, path, row_group_size=row_group_rows)
        metadata = pyarrow.parquet.read_metadata(path)
        self.groups = [metadata.row_group(number) for number in range(metadata.num_row_groups)]

    def describe(self) -> str:
        return (
            f"pyarrow {pyarrow.__version__} reads one of {COLUMNS} columns: {self._column_bytes(0) / MIB:.1f} of"
            f" {self.path.stat().st_size / MIB:.0f} MiB. Row groups: {len(self.groups)}, of up to"
            f" {self.groups[0].num_rows:,} rows and {self.groups[0].total_byte_size / MIB:.0f} MiB."
        )

    def upload(self, store: Store) -> str:
        """Returns how pyarrow sent it."""
        pyarrow.fs.copy_files(str(self.path), PATH, destination_filesystem=_file_system(store))
        parts = call(store, "HEAD")[0]["ETag"].strip('"').partition("-")[2]
        return f"pyarrow's multipart upload, in {parts} parts"

    def read_cold(self, store: Store, column: int) -> Round:
        """The whole query, with the footer, counts as one request."""
        file_system = _file_system(store)
        evict(store.directory)
        meter, started = Meter(store), time.monotonic()
        table = pyarrow.parquet.read_table(PATH, columns=[str(column)], filesystem=file_system)
        result = meter.finish_serial([time.monotonic() - started], self._column_bytes(column))
        if not table.column(0).combine_chunks().equals(_values(column)):
            result.errors.append(f"column {column} has the wrong values")
        return require_cold(result)

    def _column_bytes(self, column: int) -> int:
        return sum(group.column(column).total_compressed_size for group in self.groups)


def _values(column: int) -> pyarrow.Array:
    data = pyarrow.py_buffer(random.Random(column).randbytes(8 * ROWS))
    return pyarrow.Array.from_buffers(pyarrow.int64(), ROWS, [None, data])


def _file_system(store: Store) -> pyarrow.fs.S3FileSystem:
    return pyarrow.fs.S3FileSystem(
        access_key=ACCESS_KEY, secret_key=SECRET_KEY, region=REGION, scheme="http", endpoint_override=store.s3_address
    )
