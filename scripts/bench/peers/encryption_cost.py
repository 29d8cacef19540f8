"""Throughput of large PUTs and GETs in a bucket whose default encryption is SSE-S3, on dulse and on MinIO."""

import base64
import os
import shutil
import statistics
from collections.abc import Mapping, Sequence
from functools import partial

from alternation import ratios, spread, take_turns
from clients import S3Client
from results import LABELS, MIB, Round
from store import ACCESS_KEY, BUCKET, SECRET_KEY, Store
from systems import Dulse, Minio

from aws_clients import Credentials, client
from process import ScriptError

SIZE_BYTES = 16 * MIB
MIN_RATIO = 1.0
# All objects together take at most this, and at most half of the free space.
MAX_DISK_BYTES = 16 << 30
# Short enough to lie within one of a store's blocks.
SAMPLE = slice(1000, 1064)
SSE_HEADER, SSE_S3 = "x-amz-server-side-encryption", "AES256"


class EncryptingDulse(Dulse):
    def spawn(self, arguments: Sequence[str], env: Mapping[str, str] | None = None) -> None:
        key_file = self.directory / "master-keys"
        self.run("s3", "add-master-key", f"--key-file={key_file}")
        super().spawn([*arguments, f"--s3-key-file={key_file}"], env)


class EncryptingMinio(Minio):
    def spawn(self, arguments: Sequence[str], env: Mapping[str, str] | None = None) -> None:
        key = base64.b64encode(os.urandom(32)).decode()
        super().spawn(arguments, {**(env or {}), "MINIO_KMS_SECRET_KEY": f"default:{key}"})


def compare(dulse: Store, minio: Store, rounds: int, seconds: float) -> str:
    """Returns a Markdown table."""
    budget_bytes = min(MAX_DISK_BYTES, shutil.disk_usage(dulse.directory).free // 2)
    clients = {}
    for store in (dulse, minio):
        _enable_encryption(store)
        # The warm-up counts as a round.
        clients[LABELS[store.name]] = S3Client(store, SIZE_BYTES, budget_bytes // (2 * (rounds + 1)))
    lines = ["| SSE-S3, 16 MiB | dulse, MiB/s | MinIO, MiB/s | Ratio | Target |", "|---|---|---|---|---|"]
    for method in ("PUT", "GET"):
        variants = {f"{label} {method}": partial(each.run, method) for label, each in clients.items()}
        ours, theirs = map(_mib_per_second, take_turns(variants, rounds, seconds).values())
        factors = ratios(ours, theirs)
        verdict = "met" if statistics.median(factors) >= MIN_RATIO else "missed"
        figures = f"{spread(ours, 0)} | {spread(theirs, 0)} | {spread(factors, 2)}"
        lines.append(f"| {method} | {figures} | at least {MIN_RATIO:.2f}: {verdict} |")
    for each in clients.values():
        _require_encrypted(each.store, each.written)
    counts = " and ".join(f"{len(each.written)} of {label}" for label, each in clients.items())
    return "\n".join((*lines, "", f"All objects are reported as encrypted: {counts}."))


def _mib_per_second(rounds: Sequence[Round]) -> list[float]:
    return [each.value("throughput") * SIZE_BYTES / MIB for each in rounds]


def _enable_encryption(store: Store) -> None:
    if not _stores_plaintext(store):
        raise ScriptError(f"{store.name}: cannot verify encryption, because even plaintext is not found in its files")
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": SSE_S3}}
    s3 = client("s3", store.s3_address, Credentials(ACCESS_KEY, SECRET_KEY))
    s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": [rule]})
    if _stores_plaintext(store):
        raise ScriptError(f"{store.name} stores plaintext in a bucket with default encryption")


def _stores_plaintext(store: Store) -> bool:
    """Writes an object, reads it back, and searches the store's files for its content."""
    content = os.urandom(SIZE_BYTES)
    path = f"{BUCKET}/sample-{content[:4].hex()}"
    if store.client().call("PUT", path, content)[0] != 200 or store.client().call("GET", path)[2] != content:
        raise ScriptError(f"{store.name} did not return the object that was written")
    files = (file for file in store.directory.rglob("*") if file.is_file())
    return any(content[SAMPLE] in file.read_bytes() for file in files)


def _require_encrypted(store: Store, paths: Sequence[str]) -> None:
    for path in paths:
        status, headers, _ = store.client().call("HEAD", path)
        found = status, headers[SSE_HEADER], headers["Content-Length"]
        if found != (200, SSE_S3, str(SIZE_BYTES)):
            raise ScriptError(f"{store.name}: HEAD {path} returned the status, encryption and length {found}")
