"""Fills the bucket, and derives from the acknowledged writes what each listing must show."""

from collections import Counter
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from s3_client import S3
from s3_sample import call, elements, set_versioning

BUCKET = "listings"
KEY_COUNT, PAGE_SIZE = 1100, 1000
MIXED_PREFIX = "50% a+b&c<é/"
# One character can make a server encode a whole field, and so hide that another does not. Each has its own prefix.
PREFIXES = ("t=10%3A00/", "c++/", "R&D/", "a<b/", "two words/", "Grüße日本語/", MIXED_PREFIX)
CONNECTIONS = 32


class Query(NamedTuple):
    listing: str
    prefix: str
    delimiter: str

    def __str__(self) -> str:
        return f"{self.listing} of {self.prefix!r} {'with' if self.delimiter else 'without'} delimiter"


class Entry(NamedTuple):
    """A key or a common prefix, and the id of a version or an upload."""

    name: str
    id: str = ""


def key_of(prefix: str, number: int) -> str:
    """Every tenth key is alone in a directory, so with a delimiter the first page ends at a common prefix."""
    return f"{prefix}{number:04}-{prefix.rstrip('/')}{'/file' if number % 10 == 0 else ''}"


def put_empty(s3: S3, bucket: str, keys: Iterable[str]) -> list[Entry]:
    def put(key: str) -> Entry:
        return Entry(key, call(s3, "PUT", f"{bucket}/{key}")[0].get("x-amz-version-id", ""))

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        return list(pool.map(put, keys))


def _begin_uploads(s3: S3, keys: Iterable[str]) -> list[Entry]:
    def begin(key: str) -> Entry:
        return Entry(key, elements(call(s3, "POST", f"{BUCKET}/{key}?uploads")[1], "UploadId")[0])

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        return list(pool.map(begin, keys))


class StoredKeys:
    def __init__(self, s3: S3, prefixes: Sequence[str], with_uploads: bool) -> None:
        call(s3, "PUT", BUCKET)
        set_versioning(s3, BUCKET)
        keys = [key_of(prefix, number) for prefix in prefixes for number in range(1, KEY_COUNT + 1)]
        # Without a delimiter, the first page ends between two versions, or two uploads, of one key.
        repeated = [key_of(prefix, number) for prefix in prefixes for number in (PAGE_SIZE, PAGE_SIZE + 1)]
        deleted = [key_of(prefix, KEY_COUNT + 1) for prefix in prefixes]
        self.objects = [Entry(key) for key in keys]
        self.versions = put_empty(s3, BUCKET, keys) + put_empty(s3, BUCKET, repeated + deleted)
        self.markers = [Entry(key, call(s3, "DELETE", f"{BUCKET}/{key}")[0]["x-amz-version-id"]) for key in deleted]
        self.uploads = _begin_uploads(s3, keys + repeated) if with_uploads else []

    def expected(self, query: Query) -> Counter[Entry]:
        current = {entry.name for entry in self.objects}
        entries = {
            "versions": self.versions + self.markers,
            "uploads": self.uploads,
            # For the clients that show less of these two listings.
            "version-keys": [Entry(version.name) for version in self.versions],
            "upload-keys": {Entry(upload.name) for upload in self.uploads},
            "current-versions": {each.name: each for each in self.versions if each.name in current}.values(),
        }.get(query.listing, self.objects)
        shown: Counter[Entry] = Counter()
        for entry in entries:
            if not entry.name.startswith(query.prefix):
                continue
            if query.delimiter and (end := entry.name.find(query.delimiter, len(query.prefix))) >= 0:
                shown[Entry(entry.name[: end + 1])] = 1
            else:
                shown[entry] += 1
        return shown
