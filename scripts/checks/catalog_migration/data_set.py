"""What is migrated beside the plain objects: a bucket with default retention, and small ones with every feature."""

import base64
import hashlib
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import s3_bulk
from process import ScriptError
from s3_client import S3
from s3_sample import DEFAULT_RETENTION, Response, Sample, call, tagging

BUCKET = "retained"
# One object in this many is overwritten, and as many get a delete marker.
CHANGE_INTERVAL = 100
SAMPLE_INTERVAL = 100
MAX_KEYS_PER_DELETE = 1000


class Listing(NamedTuple):
    """The whole output of ListObjectVersions."""

    versions: int
    delete_markers: int
    sha256: str


class DataSet:
    """Stores the objects when it is created."""

    def __init__(self, s3: S3, objects: int) -> None:
        self.s3, self.objects = s3, objects
        self.overwritten = objects // CHANGE_INTERVAL
        self.deleted = range(1, objects, CHANGE_INTERVAL)
        self.sample = Sample(s3)
        self.sample.write("first")
        call(s3, "PUT", BUCKET, headers={"x-amz-bucket-object-lock-enabled": "true"})
        call(s3, "PUT", f"{BUCKET}?object-lock", DEFAULT_RETENTION)
        s3_bulk.store(s3, BUCKET, objects)
        s3_bulk.store(s3, BUCKET, self.overwritten)
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(self._add_to_sample, range(0, objects, SAMPLE_INTERVAL)))
        for start in range(0, len(self.deleted), MAX_KEYS_PER_DELETE):
            self._add_delete_markers(self.deleted[start : start + MAX_KEYS_PER_DELETE])

    def change_sample(self) -> None:
        """Adds, overwrites and deletes objects in the small buckets."""
        self.sample.change("first")
        self.sample.write("second")

    def listing(self) -> Listing:
        """Of the bucket with default retention. Raises unless it has as many entries as were written."""
        digest, versions, markers = hashlib.sha256(), 0, 0
        for page in s3_bulk.version_pages(self.s3, BUCKET):
            digest.update(page.encode())
            versions += page.count("<Version>")
            markers += page.count("<DeleteMarker>")
        if (versions, markers) != (written := (self.objects + self.overwritten, len(self.deleted))):
            raise ScriptError(f"versions and delete markers: {written} were written, {(versions, markers)} are listed")
        return Listing(versions, markers, digest.hexdigest())

    def responses(self) -> list[Response]:
        """The content, headers, tags, retention and legal holds of the sample, and its buckets' listings."""
        return self.sample.responses(self.s3)

    def verify_locks(self) -> int:
        """Tries to delete each locked version of the sample, and returns their number."""
        for target in self.sample.locked:
            path, _, query = target.partition("?")
            status, _, body = self.s3.call("DELETE", path, query=query)
            if status != 403:
                raise ScriptError(f"DELETE of the locked version {target}: {status} {body[:300]!r}")
        return len(self.sample.locked)

    def _add_to_sample(self, number: int) -> None:
        """Every other sampled version gets a legal hold and a tag, the rest have only retention."""
        path = s3_bulk.object_path(BUCKET, number)
        target = f"{path}?versionId={call(self.s3, 'HEAD', path)[0]['x-amz-version-id']}"
        if number // SAMPLE_INTERVAL % 2:
            call(self.s3, "PUT", f"{target}&legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
            call(self.s3, "PUT", f"{target}&tagging", tagging(str(number)))
        self.sample.locked.append(target)
        self.sample.objects.append(target)
        self.sample.documents += [f"{target}&{name}" for name in ("retention", "legal-hold", "tagging")]

    def _add_delete_markers(self, numbers: range) -> None:
        keys = (s3_bulk.object_path(BUCKET, number).partition("/")[2] for number in numbers)
        body = f"<Delete>{''.join(f'<Object><Key>{key}</Key></Object>' for key in keys)}</Delete>".encode()
        checksum = base64.b64encode(hashlib.md5(body).digest()).decode()
        if "<Error>" in (text := call(self.s3, "POST", f"{BUCKET}?delete", body, {"content-md5": checksum})[1]):
            raise ScriptError(f"DeleteObjects: {text[text.index('<Error>') :][:300]}")
