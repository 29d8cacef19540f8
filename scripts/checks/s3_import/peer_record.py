"""Writes to a source's bucket, and keeps the record of what it has acknowledged. No listing contributes to it."""

import hashlib
import io
import re
from collections import defaultdict
from collections.abc import Iterator
from html import unescape
from typing import Any, NamedTuple

from boto3.s3.transfer import TransferConfig

from process import ScriptError
from s3_bulk import version_pages
from s3_client import S3
from s3_sample import elements, set_versioning

NULL, MARKER = "null", "marker"
# The size from which boto3 and the AWS CLI upload in parts, and of those parts.
PART_BYTES: int = TransferConfig().multipart_chunksize


class Version(NamedTuple):
    id: str
    # The ETag that follows from its bytes, or MARKER.
    content: str


class RecordedBucket:
    def __init__(self, s3: S3, boto: Any, name: str) -> None:
        self.s3, self.boto, self.name = s3, boto, name
        # Each key's versions, oldest first.
        self.histories: dict[str, list[Version]] = defaultdict(list)
        self.is_versioned = False
        self._send("PUT", "")

    def enable_versioning(self) -> None:
        set_versioning(self.s3, self.name)
        self.is_versioned = True

    def put(self, key: str, body: bytes, keeps_parts: bool = True) -> None:
        """Uploads with boto3's default settings, which add checksums. `keeps_parts` is about the copy."""
        if len(body) < PART_BYTES:
            response, etag = self.boto.put_object(Bucket=self.name, Key=key, Body=body), hashlib.md5(body).hexdigest()
        else:
            self.boto.upload_fileobj(io.BytesIO(body), self.name, key)
            response = self.boto.head_object(Bucket=self.name, Key=key)
            size = PART_BYTES if keeps_parts else len(body)
            parts = [hashlib.md5(body[at : at + size]).digest() for at in range(0, len(body), size)]
            etag = f"{hashlib.md5(b''.join(parts)).hexdigest()}-{len(parts)}"
        self._append(key, Version(response["VersionId"] if self.is_versioned else NULL, etag))

    def put_filler(self, key: str) -> None:
        """Uploads an empty object without boto3, which would take most of the CPU."""
        self._append(key, Version(self._send("PUT", key) or NULL, hashlib.md5().hexdigest()))

    def delete(self, key: str) -> None:
        if marker_id := self._send("DELETE", key):
            self._append(key, Version(marker_id, MARKER))
        # Ceph adds no delete marker on top of another.
        elif not self.is_versioned:
            self._forget(key, NULL)

    def delete_version(self, key: str, version_id: str) -> None:
        self._send("DELETE", key, query="" if version_id == NULL else f"versionId={version_id}")
        self._forget(key, version_id)

    def versions(self) -> list[tuple[str, str]]:
        """As keys and ids."""
        return [(key, version.id) for key, history in self.histories.items() for version in history]

    def differences(self, copy: S3) -> Iterator[str]:
        """Between the record and the bucket of the same name in dulse, whose ETags are digests of what it stored."""
        copied = listed_histories(copy, self.name)
        for key in sorted(self.histories.keys() | copied.keys()):
            written, found = ([version.content for version in side.get(key, [])] for side in (self.histories, copied))
            if written != found:
                yield f"{key!r}: written {_summary(written)}, found {_summary(found)}"

    def count_unlisted(self) -> int:
        """The number of versions that the source's own listing of versions skips."""
        listed = listed_histories(self.s3, self.name)
        return len(set(self.versions()) - {(key, version.id) for key in listed for version in listed[key]})

    def _append(self, key: str, version: Version) -> None:
        self._forget(key, version.id)
        self.histories[key].append(version)

    def _forget(self, key: str, version_id: str) -> None:
        self.histories[key] = [version for version in self.histories[key] if version.id != version_id]

    def _send(self, method: str, key: str, body: bytes = b"", query: str = "") -> str | None:
        """Returns the version id in the response."""
        path = f"{self.name}/{key}" if key else self.name
        status, headers, text = self.s3.call(method, path, body, query=query)
        if status not in (200, 204):
            raise ScriptError(f"{method} {path}?{query}: {status} {text[:300]!r}")
        # Garage has no versions, but returns an id for each write.
        return headers.get("x-amz-version-id") if self.is_versioned else None


def listed_histories(s3: S3, bucket: str) -> dict[str, list[Version]]:
    histories: dict[str, list[Version]] = defaultdict(list)
    for page in version_pages(s3, bucket):
        for kind, entry in re.findall(r"<(Version|DeleteMarker)>(.*?)</\1>", page):
            content = MARKER if kind == "DeleteMarker" else unescape(elements(entry, "ETag")[0]).strip('"')
            histories[unescape(elements(entry, "Key")[0])].insert(0, Version(elements(entry, "VersionId")[0], content))
    return histories


def _summary(contents: list[str]) -> str:
    return f"{len(contents)} versions, ending with {[content[:6] for content in contents[-8:]]}"
