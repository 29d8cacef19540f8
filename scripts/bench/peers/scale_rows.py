"""A bucket of very many objects, of which only a sample is uploaded. The others are copies of the sample's rows.

Keys are random. They are committed in runs that share a prefix, and the runs are in random order. So neighbouring keys
are written together, which is many times faster, but the runs are scattered over the catalog file, and a new key falls
on any of its pages.
"""

import contextlib
import hashlib
import http.client
import json
import math
import random
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from scale_objects import nested_key, paths, require_body
from store import BUCKET
from systems import LOOPBACK

import s3_bulk
from dulse_process import Dulse
from process import ScriptError
from s3_client import S3
from servers import connection_to, get_json, say

PREFIXES = 1 << 16
UPLOAD_BYTES = len(next(paths([0])))
# A commit holds at most 128 KiB of keys and values.
COMMIT_BYTES = 120 << 10
CONNECTIONS, TIMEOUT_S = 4, 600
CLUSTER_PORT_OFFSET = 10_000
# Stands for the prefix in the text of a run.
PLACEHOLDER = "????"


def _digest(text: str) -> str:
    return hashlib.md5(text.encode(), usedforsecurity=False).hexdigest()


def uploaded_path(number: int) -> str:
    """Also the object's body."""
    return next(paths([number]))


class LoadedRows:
    """`uploads` objects, and at least `count` copies of their rows.

    A copy can be listed and has its headers, but a GET of it fails, because its needle belongs to another key.
    """

    def __init__(self, count: int, uploads: int) -> None:
        self.uploads = uploads
        self.run_length = math.ceil(count / PREFIXES)
        numbers = random.Random(0).sample(range(PREFIXES), math.ceil(count / max(self.run_length, 1)))
        self.prefixes = [f"{number:04x}" for number in numbers]
        self.count = len(self.prefixes) * self.run_length

    def read_upload(self, s3: S3, number: int | None = None) -> None:
        """By default, a random one."""
        path = uploaded_path(random.randrange(self.uploads) if number is None else number)
        require_body(s3, path, path.encode())

    def read_copy(self, s3: S3) -> None:
        position = random.randrange(self.run_length)
        path = f"{BUCKET}/{_key(random.choice(self.prefixes), position)}"
        status, headers, _ = s3.call("HEAD", path)
        if (status, headers["ETag"]) != (200, f'"{_digest(self._original(position))}"'):
            raise ScriptError(f"HEAD {path} at {s3.address} returned {status} and the ETag {headers['ETag']}")

    def verify(self, s3: S3, objects: int = 30) -> None:
        for _ in range(objects):
            self.read_upload(s3)
            if self.count:
                self.read_copy(s3)

    def _original(self, position: int) -> str:
        """The upload whose row is copied to this position of every run."""
        return uploaded_path(position % self.uploads)

    def load(self, server: Dulse) -> None:
        """The server must have no cluster secret."""
        s3_bulk.store(server.s3, BUCKET, self.uploads, path_of=lambda _, number: uploaded_path(number))
        level, began = get_json(server.master, "/cluster/health")["feature_level"], time.monotonic()
        with contextlib.closing(_CatalogRoutes(server, level)) as catalog:
            rows = [
                json.dumps([_row_key(f"{BUCKET}/{_key(PLACEHOLDER, at)}"), catalog.value_of(self._original(at))])
                for at in range(self.run_length)
            ]
        shares = [self.prefixes[first::CONNECTIONS] for first in range(CONNECTIONS)]
        with ThreadPoolExecutor(CONNECTIONS) as threads:
            list(threads.map(partial(_commit_runs, server, level, rows), shares))
        with contextlib.closing(_CatalogRoutes(server, level)) as catalog:
            catalog.commit([json.dumps([f"+{BUCKET}", f"{self.count} {self.count} {self.count * UPLOAD_BYTES}"])])
        say(f"loaded {self.count:,} rows in {time.monotonic() - began:.0f} s")


class _CatalogRoutes:
    """One connection to the routes by which gateways call the leader."""

    def __init__(self, server: Dulse, level: int) -> None:
        # Without a cluster secret, the cluster port listens only there.
        address = f"{LOOPBACK}:{server.master_port + CLUSTER_PORT_OFFSET}"
        self._connection: http.client.HTTPConnection = connection_to(address, TIMEOUT_S, None)
        self._headers = {"Content-Type": "application/json", "Dulse-Feature-Level": str(level)}

    def close(self) -> None:
        self._connection.close()

    def value_of(self, path: str) -> str:
        return str(self._call("rows", json.dumps([_row_key(path)]))[0]["value"])

    def commit(self, rows: Sequence[str]) -> None:
        """Each text has one or more rows as JSON."""
        if self._call("commit", f'{{"expect":[],"rows":[{",".join(rows)}]}}') is not True:
            raise ScriptError("a commit without conditions was not applied")

    def _call(self, route: str, body: str) -> Any:
        self._connection.request("POST", f"/leader/catalog/{route}", body.encode(), self._headers)
        response = self._connection.getresponse()
        answer = response.read()
        if response.status != 200:
            raise ScriptError(f"the catalog's route {route} returned {response.status}: {answer[:300]!r}")
        return json.loads(answer)


def _key(prefix: str, position: int) -> str:
    return nested_key(prefix + _digest(f"position-{position}")[len(prefix) :])


def _row_key(path: str) -> str:
    return "o" + path.replace("/", "\0", 1)


def _commit_runs(server: Dulse, level: int, rows: Sequence[str], prefixes: Sequence[str]) -> None:
    with contextlib.closing(_CatalogRoutes(server, level)) as catalog:
        batch: list[str] = []
        batch_bytes = 0
        for text in _runs(rows, prefixes):
            if batch_bytes + len(text) > COMMIT_BYTES:
                catalog.commit(batch)
                batch, batch_bytes = [], 0
            batch.append(text)
            batch_bytes += len(text)
        catalog.commit(batch)


def _runs(rows: Sequence[str], prefixes: Sequence[str]) -> Iterator[str]:
    """The rows under each prefix as JSON, in pieces that fit in a commit. This does no work for each row."""
    step = COMMIT_BYTES // (max(map(len, rows), default=0) + 1)
    texts = (",".join(rows[first : first + step]) for first in range(0, len(rows), step))
    pieces = [text.split(_key_start(PLACEHOLDER)) for text in texts]
    for prefix in prefixes:
        yield from map(_key_start(prefix).join, pieces)


def _key_start(prefix: str) -> str:
    """What all keys of a run begin with."""
    key = _key(prefix, 0)
    return key[: key.index(prefix) + len(prefix)]
