"""Compares two stores through boto3 alone: their settings, and each version with its bytes.

Times count in whole seconds, which is what dulse shows.
"""

import functools
import hashlib
import multiprocessing
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from aws_clients import Credentials, client
from s3_endpoints import ACCESS_KEY, SECRET_KEY

PROCESSES = 4
SETTINGS = {
    "get_bucket_versioning": "Status",
    "get_object_lock_configuration": "ObjectLockConfiguration",
    "get_bucket_tagging": "TagSet",
    "get_bucket_lifecycle_configuration": "Rules",
}
FIELDS = [
    *("ContentLength", "ContentType", "ContentEncoding", "ContentDisposition", "ContentLanguage", "CacheControl"),
    *("ETag", "ChecksumCRC32", "ChecksumSHA256", "Metadata", "LastModified", "ObjectLockMode"),
]


class Entry(NamedTuple):
    """A line of a listing. Equal entries have the same `facts`."""

    version_id: str
    is_marker: bool
    facts: tuple[object, ...]


@functools.cache
def connect(address: str) -> Any:
    return client("s3", address, Credentials(ACCESS_KEY, SECRET_KEY))


def differences(addresses: tuple[str, str]) -> Iterator[str]:
    """`addresses` are those of the source and of the copy."""
    theirs, ours = ([it["Name"] for it in connect(address).list_buckets()["Buckets"]] for address in addresses)
    if theirs != ours:
        yield f"buckets: {theirs} became {ours}"
        return
    with ProcessPoolExecutor(PROCESSES, multiprocessing.get_context("spawn")) as pool:
        for bucket in theirs:
            yield from _compare_settings(addresses, bucket)
            source, copy = pool.map(_histories, addresses, [bucket] * 2)
            keys = sorted({*source, *copy})
            compare = functools.partial(_compare_key, addresses, bucket)
            histories = [(source.get(key, []), copy.get(key, [])) for key in keys]
            yield from filter(None, pool.map(compare, keys, histories, chunksize=100))
            print(f"{bucket}: compared {sum(map(len, source.values()))} versions of {len(keys)} keys", flush=True)


def _compare_settings(addresses: tuple[str, str], bucket: str) -> Iterator[str]:
    def read(address: str, operation: str) -> Any:
        try:
            return getattr(connect(address), operation)(Bucket=bucket).get(SETTINGS[operation])
        except ClientError as error:
            return error.response["Error"]["Code"]

    for operation, member in SETTINGS.items():
        expected, found = (read(address, operation) for address in addresses)
        if member == "Rules" and isinstance(expected, list):
            expected = [{**rule, "Status": "Disabled"} for rule in expected]
        if found != expected:
            yield f"{bucket}: {operation}: {expected} became {found}"


def _histories(address: str, bucket: str) -> dict[str, list[Entry]]:
    """boto3 separates versions from delete markers, and keeps the order within each kind."""
    histories = defaultdict(list)
    for page in connect(address).get_paginator("list_object_versions").paginate(Bucket=bucket):
        for kind in ("Versions", "DeleteMarkers"):
            for it in page.get(kind, []):
                seconds = int(it["LastModified"].timestamp())
                facts = (kind, it["VersionId"] == "null", it["IsLatest"], seconds, it.get("Size"), it.get("ETag"))
                histories[it["Key"]].append(Entry(it["VersionId"], kind == "DeleteMarkers", facts))
    return {key: sorted(entries, key=lambda entry: entry.is_marker) for key, entries in histories.items()}


def _compare_key(addresses: tuple[str, str], bucket: str, key: str, histories: tuple[list[Entry], list[Entry]]) -> str:
    expected, found = (
        [(entry.facts, entry.is_marker or _read(address, bucket, key, entry.version_id)) for entry in history]
        for address, history in zip(addresses, histories, strict=True)
    )
    return "" if found == expected else f"{bucket}/{key!r}: {expected} became {found}"


def _read(address: str, bucket: str, key: str, version_id: str) -> dict[str, object]:
    s3, version = connect(address), {"Bucket": bucket, "Key": key, "VersionId": version_id}
    response, digest = s3.get_object(**version, ChecksumMode="ENABLED"), hashlib.sha256()
    for chunk in response["Body"].iter_chunks(1 << 20):
        digest.update(chunk)
    tags = s3.get_object_tagging(**version)["TagSet"] if response.get("TagCount") else []
    until = response.get("ObjectLockRetainUntilDate")
    return {
        **{field: response[field] for field in FIELDS if field in response},
        "sha256": digest.hexdigest(),
        "tags": {tag["Key"]: tag["Value"] for tag in tags},
        "retained until": until and int(until.timestamp()),
        "is held": response.get("ObjectLockLegalHoldStatus") == "ON",
    }
