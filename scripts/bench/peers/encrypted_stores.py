"""Stores whose bucket has SSE-S3 as its default encryption, and the proof that they encrypt."""

import base64
import hashlib
import os
from collections.abc import Mapping, Sequence

from clients import S3Client
from results import MIB, Round
from store import BUCKET, Store
from systems import DulseStore, Minio

from process import ScriptError

SAMPLE_OBJECT_BYTES = 16 * MIB
# Short enough to lie within one of a store's blocks.
SAMPLE = slice(1000, 1064)
SSE_HEADER, SSE_S3 = "x-amz-server-side-encryption", "AES256"
CONFIGURATION = (
    '<ServerSideEncryptionConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Rule>'
    f"<ApplyServerSideEncryptionByDefault><SSEAlgorithm>{SSE_S3}</SSEAlgorithm></ApplyServerSideEncryptionByDefault>"
    "</Rule></ServerSideEncryptionConfiguration>"
).encode()


class EncryptingStore(Store):
    def prepare(self) -> None:
        super().prepare()
        _enable_encryption(self)


class EncryptingDulse(EncryptingStore, DulseStore):
    def server_flags(self) -> list[str]:
        key_file = self.directory / "master-keys"
        self.run("s3", "master-key", "add", f"--key-file={key_file}")
        return [*super().server_flags(), f"--s3-key-file={key_file}"]


class EncryptingMinio(EncryptingStore, Minio):
    def spawn(self, arguments: Sequence[str], env: Mapping[str, str] | None = None) -> None:
        key = base64.b64encode(os.urandom(32)).decode()
        super().spawn(arguments, {**(env or {}), "MINIO_KMS_SECRET_KEY": f"default:{key}"})


ENCRYPTED_STORES: dict[str, type[Store]] = {
    "dulse": EncryptingDulse,
    "before": EncryptingDulse,
    "minio": EncryptingMinio,
}


class EncryptedClient(S3Client):
    """Requires that every object that it writes is reported as encrypted."""

    def run(self, method: str, seconds: float) -> Round:
        verified = len(self.written)
        result = super().run(method, seconds)
        _require_encrypted(self.store, self.written[verified:], self.size_bytes)
        return result


def _enable_encryption(store: Store) -> None:
    if not _stores_plaintext(store):
        raise ScriptError(f"{store.name}: cannot verify encryption, because even plaintext is not found in its files")
    headers = {"Content-MD5": base64.b64encode(hashlib.md5(CONFIGURATION).digest()).decode()}
    status, _, body = store.client().call("PUT", BUCKET, CONFIGURATION, headers, "encryption")
    if status != 200:
        raise ScriptError(f"{store.name}: PutBucketEncryption returned {status} {body[:200]!r}")
    if _stores_plaintext(store):
        raise ScriptError(f"{store.name} stores plaintext in a bucket with default encryption")


def _stores_plaintext(store: Store) -> bool:
    """Writes an object, reads it back, and searches the store's files for its content."""
    content = os.urandom(SAMPLE_OBJECT_BYTES)
    path = f"{BUCKET}/sample-{content[:4].hex()}"
    if store.client().call("PUT", path, content)[0] != 200 or store.client().call("GET", path)[2] != content:
        raise ScriptError(f"{store.name} did not return the object that was written")
    files = (file for file in store.directory.rglob("*") if file.is_file())
    return any(content[SAMPLE] in file.read_bytes() for file in files)


def _require_encrypted(store: Store, paths: Sequence[str], size_bytes: int) -> None:
    for path in paths:
        status, headers, _ = store.client().call("HEAD", path)
        found = status, headers[SSE_HEADER], headers["Content-Length"]
        if found != (200, SSE_S3, str(size_bytes)):
            raise ScriptError(f"{store.name}: HEAD {path} returned the status, encryption and length {found}")
