"""The ledger of S3 keys, which may be overwritten and deleted. Each key is used by one thread at a time."""

from collections.abc import Iterable

from ledger import Entry, Violation
from process import ScriptError
from s3_client import S3
from s3_sample import MIN_PART_BYTES, call, upload_parts


class ObjectLedger:
    def __init__(self) -> None:
        # By bucket and key.
        self.entries: dict[str, Entry] = {}

    def entry(self, path: str) -> Entry:
        return self.entries.setdefault(path, Entry(path))

    def write(self, s3: S3, path: str, body: bytes | None, is_multipart: bool = False) -> None:
        """None deletes the object. Raises unless the write is acknowledged."""
        entry = self.entry(path)
        entry.begin(body)
        try:
            if body is None:
                call(s3, "DELETE", path)
            elif is_multipart:
                _upload_in_parts(s3, path, body)
            else:
                call(s3, "PUT", path, body)
        except ConnectionRefusedError:
            entry.refuse()
            raise
        entry.acknowledge()

    def read(self, s3: S3, path: str) -> None:
        """Raises Violation for a wrong result, and ScriptError or OSError for none."""
        status, _, body = s3.call("GET", path)
        if status not in (200, 404):
            raise ScriptError(f"GET {path} at {s3.address}: {status} {body[:300]!r}")
        self.entry(path).observe(body if status == 200 else None, f"GET at {s3.address}")

    def check_listing(self, paths: Iterable[str]) -> None:
        """Call once every key has been read."""
        if different := set(paths) ^ {path for path, entry in self.entries.items() if entry.acknowledged}:
            raise Violation(f"the listing and GET disagree on {sorted(different)[:10]}")


def _upload_in_parts(s3: S3, path: str, body: bytes) -> None:
    parts = [body[:MIN_PART_BYTES], body[MIN_PART_BYTES:]] if len(body) >= MIN_PART_BYTES else [body]
    upload = upload_parts(s3, path, parts)
    # An error can follow the status 200.
    if "<Error" in (text := call(s3, "POST", upload.target, upload.completion)[1]):
        raise ScriptError(text)
