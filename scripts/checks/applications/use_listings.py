"""Has real S3 clients page through 1,100 keys under prefixes with %, +, &, <, a space and non-ASCII letters.

Each client uses every listing that it has: ListObjects, ListObjectsV2, versions and multipart uploads, with and without
a delimiter. It must see exactly the keys, common prefixes, version ids and upload ids that were stored, each once.
listers.py and repositories.py name the clients. --minio uses a MinIO server instead, to tell whose fault a failure is.
MinIO does not list uploads by prefix, so those listings fail there.
"""

import argparse
import os
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from job import Job, chosen
from listers import LISTERS, ask, build
from repositories import REPOSITORIES
from stored_keys import MIXED_PREFIX, PREFIXES, Entry, Query, StoredKeys
from tool_installation import install_tools

from dulse_process import Dulse
from programs import find_program
from s3_endpoints import Endpoint, Minio
from s3_sample import call
from sdk_clients import client_environment

CLIENTS = [*LISTERS, *REPOSITORIES]


class Comparison(NamedTuple):
    listing: str
    stored: Counter[Entry]
    seen: Counter[Entry]

    def __str__(self) -> str:
        if errors := [entry.name for entry in self.seen if entry.name.startswith("error: ")]:
            return f"{self.listing}: {errors[0][:1000]}"
        text = f"{self.listing}: saw {self.seen.total()} of {self.stored.total()} entries"
        for label, entries in (("missing", self.stored - self.seen), ("unexpected", self.seen - self.stored)):
            if entries:
                text += f"; {entries.total()} {label}, such as {' '.join(min(entries)).strip()!r}"
        return text


def replace_environment(home: Path) -> None:
    """Every client inherits it."""
    env = client_environment(home) | {name: os.environ[name] for name in ("PYTHONPATH", "PYTHONDONTWRITEBYTECODE")}
    os.environ.clear()
    os.environ.update(env)


def list_keys(command: list[str], queries: list[Query], server: Endpoint, keys: StoredKeys) -> Iterator[Comparison]:
    for query, seen in ask(command, server.url, queries):
        yield Comparison(str(query), keys.expected(query), seen)


def list_repository(name: str, server: Endpoint) -> Iterator[Comparison]:
    call(server.s3, "PUT", name)
    stored, listings = REPOSITORIES[name](server, name)
    for listing, seen in listings.items():
        yield Comparison(listing, Counter(map(Entry, stored)), Counter(map(Entry, seen)))


def judge(job: Job, name: str, comparisons: Iterator[Comparison]) -> None:
    with job.part(name):
        for comparison in comparisons:
            if comparison.seen == comparison.stored:
                job.expect.met += 1
            else:
                job.expect.fail(f"{name}, {comparison}")


def prepare(options: argparse.Namespace) -> None:
    names = chosen(options.client, CLIENTS)
    install_tools(names)
    for name in names:
        if name in LISTERS:
            build(name)


def run(job: Job) -> None:
    names = chosen(job.options.client, CLIENTS)
    prefixes = chosen([MIXED_PREFIX if each == "mixed" else each for each in job.options.prefix or ()], PREFIXES)
    queries = {name: LISTERS[name].queries(prefixes) for name in names if name in LISTERS}
    commands, data = {name: build(name) for name in queries}, job.directory / "server"
    with Minio(data, find_program("minio")) if job.options.minio else Dulse(data) as server:
        server.wait_for_s3()
        replace_environment(job.directory)
        with_uploads = any("upload" in query.listing for each in queries.values() for query in each)
        keys = StoredKeys(server.s3, prefixes if queries else [], with_uploads)
        for name in names:
            if name in LISTERS:
                judge(job, name, list_keys(commands[name], queries[name], server, keys))
            else:
                judge(job, name, list_repository(name, server))
