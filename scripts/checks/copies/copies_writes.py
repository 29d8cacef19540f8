"""Random writes to a replicated bucket, and a bucket's history as boto3 reads it."""

import hashlib
import os
import random
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

CLIENTS = 8
KEYS = [f"{folder}/{number}" for folder in ("plain", "a b+c", "é%2F&<>?#") for number in range(60)]
COMPARED = (
    *("CacheControl", "ContentLength", "ContentType", "Metadata", "ServerSideEncryption"),
    *("ObjectLockMode", "ObjectLockRetainUntilDate"),
)


class Version(NamedTuple):
    # Of its bytes, which no other version has.
    digest: str
    attributes: dict[str, Any]


MARKER = Version("delete marker", {})
History = dict[str, list[Version]]


class Writer:
    def __init__(self, s3: Any, bucket: str) -> None:
        self.s3, self.bucket = s3, bucket
        # The address of each acknowledged version, and its digest.
        self.stored: list[tuple[dict[str, str], str]] = []

    def write(self) -> None:
        address, choice = {"Bucket": self.bucket, "Key": random.choice(KEYS)}, random.random()
        if choice < 0.2 and self.stored:
            self._edit(random.choice(self.stored)[0])
        elif choice < 0.3:
            self.s3.delete_object(**address)
        elif choice < 0.31:
            self.upload(address["Key"], [os.urandom((5 << 20) + random.randrange(1000)), os.urandom(1000)])
        else:
            self.upload(address["Key"], [os.urandom(random.randrange(16, 50_000))])

    def upload(self, key: str, parts: list[bytes]) -> None:
        address = {"Bucket": self.bucket, "Key": key}
        if len(parts) == 1:
            response = self.s3.put_object(**address, Body=parts[0], **_attributes())
        else:
            upload = address | {"UploadId": self.s3.create_multipart_upload(**address, **_attributes())["UploadId"]}
            listed = [
                {"PartNumber": number, "ETag": self.s3.upload_part(**upload, PartNumber=number, Body=part)["ETag"]}
                for number, part in enumerate(parts, 1)
            ]
            response = self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed})
        digest = hashlib.sha256(b"".join(parts)).hexdigest()
        self.stored.append((address | {"VersionId": response["VersionId"]}, digest))

    def _edit(self, version: dict[str, str]) -> None:
        match random.randrange(4):
            case 0:
                tags = [{"Key": "edited", "Value": f"a b+{random.random()}"}]
                self.s3.put_object_tagging(**version, Tagging={"TagSet": tags})
            case 1:
                self.s3.delete_object_tagging(**version)
            case 2:
                self.s3.put_object_legal_hold(**version, LegalHold={"Status": "ON"})
            case _:
                retention = {"Mode": "COMPLIANCE", "RetainUntilDate": _tomorrow()}
                self.s3.put_object_retention(**version, Retention=retention, BypassGovernanceRetention=True)


def _tomorrow() -> datetime:
    return datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)


def _attributes() -> dict[str, Any]:
    options: list[dict[str, Any]] = [
        {"ContentType": "text/plain; charset=utf-8", "CacheControl": "max-age=60"},
        {"Metadata": {"note": f"number {random.random()}"}},
        {"Tagging": "colour=red%20fox&empty="},
        {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": _tomorrow()},
        {"ObjectLockLegalHoldStatus": "ON"},
        {"ServerSideEncryption": "AES256"},
    ]
    return {name: value for option in options if random.random() < 0.25 for name, value in option.items()}


def read_history(s3: Any, bucket: str) -> History:
    """Each key's versions and delete markers, oldest first."""

    def read(entry: dict[str, Any]) -> Version:
        if "Size" not in entry:
            return MARKER
        address = {"Bucket": bucket, "Key": entry["Key"], "VersionId": entry["VersionId"]}
        response = s3.get_object(**address)
        digest = hashlib.sha256(response["Body"].read()).hexdigest()
        tags = s3.get_object_tagging(**address)["TagSet"] if response.get("TagCount") else []
        attributes = {name: response.get(name) for name in COMPARED} | {
            "ETag": None if "ServerSideEncryption" in response else response["ETag"],
            "Hold": response.get("ObjectLockLegalHoldStatus") == "ON",
            "Tags": {tag["Key"]: tag["Value"] for tag in tags},
        }
        return Version(digest, attributes)

    # boto3 separates markers from versions, and times can be equal. Pages of one entry keep the order.
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1})
    entries = [entry for page in pages for entry in page.get("Versions", []) + page.get("DeleteMarkers", [])]
    history: History = defaultdict(list)
    with ThreadPoolExecutor(CLIENTS) as pool:
        for entry, version in zip(entries, pool.map(read, entries), strict=True):
            history[entry["Key"]].insert(0, version)
    return history
