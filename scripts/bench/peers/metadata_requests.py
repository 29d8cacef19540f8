"""Requests that read or change only metadata: listings, HEAD and bulk deletes. They are sent one at a time."""

import base64
import hashlib
import math
import random
import re
import time
from collections.abc import Iterable, Iterator

from measurement import Meter, measure_serial, wait_until_idle
from page_cache import flush
from results import Case, Round
from store import BUCKET, Store

import s3_bulk
from process import ScriptError
from s3_sample import call, elements, set_versioning
from servers import request

# The most keys that S3 allows in a page of a listing, and in a bulk delete.
BATCH_KEYS = 1000
LIST_CASE = Case("keys", 1, "ListObjectsV2 of 1,000 keys", 0)
HEAD_CASE = Case("keys", 1, "HEAD", 0)
DELETE_CASE = Case("keys", 1, "DeleteObjects of 1,000 keys", 0)
VERSIONS_CASE = Case("versions", 1, "DeleteObjects of 1,000 versions", 0)
# The number of batches that a bucket starts with, and that a round deletes, for each second of a round.
STORED_BATCHES, DELETED_BATCHES = 10, 2
VERSIONS_PER_KEY = 5
LIFECYCLE = (
    "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>"
    "<NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays></NoncurrentVersionExpiration>"
    "</Rule></LifecycleConfiguration>"
)


class Keys:
    """Small objects with numbered keys. The first round stores them."""

    def __init__(self, store: Store, round_seconds: float) -> None:
        self.store = store
        self.initial_count = BATCH_KEYS * math.ceil(STORED_BATCHES * round_seconds)
        self.stored = range(0)

    def list_pages(self, seconds: float) -> Round:
        self._fill(BATCH_KEYS)
        client = self.store.client()
        markers = ["0", *map(self._key, self.stored[BATCH_KEYS - 1 : -1 : BATCH_KEYS])]
        targets = [next(client.links("GET", [BUCKET], f"list-type=2&start-after={key}")) for key in markers]
        return measure_serial(self.store, "GET", targets, seconds, lambda body: body.count(b"<Key>") == BATCH_KEYS)

    def head(self, seconds: float) -> Round:
        self._fill(BATCH_KEYS)
        paths = (s3_bulk.object_path(BUCKET, number) for number in random.sample(self.stored, BATCH_KEYS))
        targets = list(self.store.client().links("HEAD", paths))
        return measure_serial(self.store, "HEAD", targets, seconds, lambda body: not body)

    def delete(self, seconds: float) -> Round:
        batches = math.ceil(DELETED_BATCHES * seconds)
        self._fill(batches * BATCH_KEYS)
        meter = Meter(self.store)
        latencies = []
        for _ in range(batches):
            objects = (f"<Key>{self._key(number)}</Key>" for number in self.stored[:BATCH_KEYS])
            latencies.append(_delete(self.store, BUCKET, objects))
            self.stored = self.stored[BATCH_KEYS:]
        result = meter.finish_serial(latencies, 0)
        flush(self.store.directory)
        return result

    def _key(self, number: int) -> str:
        return s3_bulk.object_path(BUCKET, number).partition("/")[2]

    def _fill(self, needed: int) -> None:
        """Stores more objects, if fewer than `needed` are left."""
        if len(self.stored) < needed:
            count = max(self.initial_count, needed)
            s3_bulk.store(self.store.client(), BUCKET, count, first=self.stored.stop)
            self.stored = range(self.stored.start, self.stored.stop + count)
            wait_until_idle(self.store)
            flush(self.store.directory)


def delete_versions(store: Store, _seconds: float) -> Round:
    """Deletes every version of a new bucket with one request, and counts the Raft entries until its response."""
    client = store.client()
    bucket = f"versions-{random.getrandbits(32)}"
    call(client, "PUT", bucket)
    set_versioning(client, bucket)
    call(client, "PUT", f"{bucket}?lifecycle", LIFECYCLE, _content_md5(LIFECYCLE))
    for _ in range(VERSIONS_PER_KEY):
        s3_bulk.store(client, bucket, BATCH_KEYS // VERSIONS_PER_KEY)
    objects = list(_versions(s3_bulk.version_pages(client, bucket)))
    wait_until_idle(store)
    first_index = _last_raft_index(store)
    meter = Meter(store)
    latency = _delete(store, bucket, objects)
    entries = _last_raft_index(store) - first_index
    result = meter.finish_serial([latency], 0)
    result.raft_entries = entries
    return result


def _versions(pages: Iterable[str]) -> Iterator[str]:
    for version in (version for page in pages for version in elements(page, "Version")):
        yield "".join(f"<{name}>{elements(version, name)[0]}</{name}>" for name in ("Key", "VersionId"))


def _delete(store: Store, bucket: str, objects: Iterable[str]) -> float:
    """Deletes a full batch, and returns the latency in seconds."""
    body = "<Delete>" + "".join(f"<Object>{each}</Object>" for each in objects) + "</Delete>"
    started = time.monotonic()
    _, response = call(store.client(), "POST", f"{bucket}?delete", body, _content_md5(body))
    latency = time.monotonic() - started
    if (deleted := response.count("<Deleted>")) != BATCH_KEYS:
        raise ScriptError(f"a bulk delete removed {deleted} of {BATCH_KEYS} objects: {response[:300]!r}")
    return latency


def _content_md5(body: str) -> dict[str, str]:
    return {"Content-MD5": base64.b64encode(hashlib.md5(body.encode()).digest()).decode()}


def _last_raft_index(store: Store) -> int:
    if not (found := re.search(rb"^dulse_raft_last_index (\d+)", request(store.master, "GET", "/metrics")[2], re.M)):
        raise ScriptError("the master's metrics lack dulse_raft_last_index")
    return int(found[1])
