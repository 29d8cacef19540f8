"""Writes of which each commit leaves an entry in a listing, so that even one without a response can be judged."""

import itertools
import random
import re
from collections.abc import Sequence
from typing import NamedTuple

from process import ScriptError
from s3_bulk import version_pages
from s3_client import S3
from s3_sample import elements

PLAIN, VERSIONED = "plain", "versioned"
PUT, MARKER = "ObjectCreated:Put", "ObjectRemoved:DeleteMarkerCreated"
VERSIONED_KEYS = 500


class Change(NamedTuple):
    bucket: str
    key: str
    event: str
    version: str
    etag: str


class Writer:
    """Can be used by many threads."""

    def __init__(self, gateways: Sequence[S3]) -> None:
        self.gateways = gateways
        self.acknowledged: list[Change] = []
        self.refused: list[int] = []
        self._numbers = itertools.count()

    def write(self) -> None:
        """Sends one request, which may fail."""
        number, bucket = next(self._numbers), random.choice((PLAIN, VERSIONED))
        key = f"{number if bucket == PLAIN else random.randrange(VERSIONED_KEYS):08}"
        method, body, headers = "PUT", f"{number} ".encode() * random.choice((1, 1000)), {}
        if bucket == VERSIONED and random.random() < 0.2:
            method, body = "DELETE", b""
        elif bucket == VERSIONED and random.random() < 0.1:
            headers = {"If-None-Match": "*"}
        try:
            status, response, text = random.choice(self.gateways).call(method, f"{bucket}/{key}", body, headers)
        except OSError:
            return
        if status in (200, 204):
            version, etag = response.get("x-amz-version-id", "null"), response.get("ETag", "").strip('"')
            self.acknowledged.append(Change(bucket, key, PUT if method == "PUT" else MARKER, version, etag))
        elif headers and status in (409, 412):
            self.refused.append(number)
        elif status < 500:
            raise ScriptError(f"{method} {bucket}/{key}: {status} {text[:300]!r}")


def committed(s3: S3, bucket: str) -> list[Change]:
    """By key, and each key's newest first."""
    changes = []
    for page in version_pages(s3, bucket):
        for kind, entry in re.findall(r"<(Version|DeleteMarker)>(.*?)</\1>", page):
            key, version = elements(entry, "Key")[0], elements(entry, "VersionId")[0]
            etag = "".join(re.findall(r"<ETag>(?:&quot;|\")([0-9a-f]+)", entry))
            changes.append(Change(bucket, key, PUT if kind == "Version" else MARKER, version, etag))
    return changes
