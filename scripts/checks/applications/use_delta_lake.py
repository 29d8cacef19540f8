"""Delta Lake with concurrent writers on all servers. Its commits rely on `If-None-Match: *` alone."""

import multiprocessing
from concurrent.futures import ProcessPoolExecutor
from functools import partial

import pyarrow
from deltalake import CommitProperties, DeltaTable, write_deltalake
from deltalake.exceptions import CommitFailedError, TableNotFoundError
from job import REGION, Job

from aws_clients import Credentials

WRITERS, COMMITS_PER_WRITER, ROWS_PER_COMMIT = 3, 8, 100
COMMITS = WRITERS * COMMITS_PER_WRITER


def run(job: Job) -> None:
    uri = f"s3://{job.bucket}/events"
    options = [storage_options(endpoint, job.key) for endpoint in job.endpoints]
    write_deltalake(uri, rows(0), partition_by=["day"], storage_options=options[0])

    log_start = job.cluster.access_log_position()
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(WRITERS, mp_context=context) as pool:
        list(pool.map(partial(append, uri), range(WRITERS), options))
    lost = sum(entry["status"] == 412 for entry in job.cluster.requests_since(log_start))
    job.expect.equal("writers raced for a commit", lost > 0, True)

    table = DeltaTable(uri, storage_options=options[2])
    all_ids = list(range((COMMITS + 1) * ROWS_PER_COMMIT))
    job.expect.equal("the version after all appends", table.version(), COMMITS)
    job.expect.equal("every row is there once", ids(table) == all_ids, True)
    first = DeltaTable(uri, version=0, storage_options=options[1])
    job.expect.equal("the first version", ids(first), list(range(ROWS_PER_COMMIT)))

    stale = DeltaTable(uri, storage_options=options[0])
    table.delete("id < 10")
    with job.expect.raises("an update of rows that another writer deleted", CommitFailedError):
        stale.update(new_values={"id": -1}, predicate="id < 10")

    table.optimize.compact()
    table.create_checkpoint()
    table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False, full=True)
    table = DeltaTable(uri, storage_options=options[1])
    job.expect.equal("the rows survive compaction and vacuum", ids(table) == all_ids[10:], True)
    job.expect.equal("data files after vacuum", len(job.keys("events/day=")), len(table.file_uris()))

    with job.expect.raises("opening a missing table", TableNotFoundError):
        DeltaTable(f"s3://{job.bucket}/missing", storage_options=options[0])
    with job.expect.raises("appending with a read-only key", Exception, "AccessDenied"):
        read_only = storage_options(job.endpoints[0], job.read_only_key)
        write_deltalake(uri, rows(0), mode="append", storage_options=read_only)


def append(uri: str, writer: int, options: dict[str, str]) -> None:
    # A writer loses at most once to each commit of the others.
    retries = CommitProperties(max_commit_retries=COMMITS)
    for number in range(COMMITS_PER_WRITER):
        batch = rows(1 + writer * COMMITS_PER_WRITER + number)
        write_deltalake(uri, batch, mode="append", storage_options=options, commit_properties=retries)


def rows(commit: int) -> pyarrow.Table:
    numbers = range(commit * ROWS_PER_COMMIT, (commit + 1) * ROWS_PER_COMMIT)
    return pyarrow.table({"id": list(numbers), "day": [f"day {commit % 2}"] * ROWS_PER_COMMIT})


def ids(table: DeltaTable) -> list[int]:
    return sorted(table.to_pyarrow_table(columns=["id"])["id"].to_pylist())


def storage_options(endpoint: str, key: Credentials) -> dict[str, str]:
    return {
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_REGION": REGION,
        "AWS_ACCESS_KEY_ID": key.access_key,
        "AWS_SECRET_ACCESS_KEY": key.secret_key,
        "AWS_ALLOW_HTTP": "true",
    }
