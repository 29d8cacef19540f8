"""The bucket that both servers hold, and what a test case consists of."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from aws_clients import Statement

BUCKET, USER = "data", "alice"
BUCKET_ARN = f"arn:aws:s3:::{BUCKET}"
# Keys and their tags. Some keys differ only by a suffix of the prefix, or by case.
OBJECTS: dict[str, dict[str, str]] = {
    "public/a.txt": {"class": "public"},
    "public/b.jpg": {},
    "public2/a.txt": {"class": "secret"},
    "Public/a.txt": {"class": "Public"},
    "home/alice/a.txt": {"class": "secret", "team": "red"},
    "home/alice/photos/b.jpg": {"class": "public", "team": "red"},
    "home/alice2/a.txt": {},
    "home/bob/a.txt": {"team": "blue"},
    "logs/2026/a.log": {"class": "public"},
    "a.txt": {},
}
# Never written, and without tags, whose copying would take further permissions.
COPY_SOURCES = ("public/source.txt", "home/alice/source.jpg", "logs/source.log")


class Caller(StrEnum):
    USER = "user policy"
    ANONYMOUS = "bucket policy"
    SESSION = "session policy"


@dataclass(frozen=True)
class Operation:
    """`action` is the permission that AWS requires."""

    name: str
    method: str
    action: str
    subresource: str = ""
    names_version: bool = False


GET = Operation("GetObject", "GET", "s3:GetObject")
HEAD = Operation("HeadObject", "HEAD", "s3:GetObject")
GET_VERSION = Operation("GetObject of a version", "GET", "s3:GetObjectVersion", names_version=True)
GET_TAGS = Operation("GetObjectTagging", "GET", "s3:GetObjectTagging", "tagging")
PUT = Operation("PutObject", "PUT", "s3:PutObject")
COPY = Operation("CopyObject", "PUT", "s3:PutObject")
CREATE_UPLOAD = Operation("CreateMultipartUpload", "POST", "s3:PutObject", "uploads")
PUT_TAGS = Operation("PutObjectTagging", "PUT", "s3:PutObjectTagging", "tagging")
DELETE_TAGS = Operation("DeleteObjectTagging", "DELETE", "s3:DeleteObjectTagging", "tagging")
DELETE = Operation("DeleteObject", "DELETE", "s3:DeleteObject")
DELETE_VERSION = Operation("DeleteObject of a version", "DELETE", "s3:DeleteObjectVersion", names_version=True)
DELETE_BATCH = Operation("DeleteObjects", "POST", "s3:DeleteObject", "delete")
LIST = Operation("ListObjects", "GET", "s3:ListBucket")
LIST_V2 = Operation("ListObjectsV2", "GET", "s3:ListBucket", "list-type=2")
LIST_VERSIONS = Operation("ListObjectVersions", "GET", "s3:ListBucketVersions", "versions")
LIST_UPLOADS = Operation("ListMultipartUploads", "GET", "s3:ListBucketMultipartUploads", "uploads")
GET_LOCATION = Operation("GetBucketLocation", "GET", "s3:GetBucketLocation", "location")
GET_BUCKET_TAGS = Operation("GetBucketTagging", "GET", "s3:GetBucketTagging", "tagging")

READS = (GET, HEAD, GET_VERSION, GET_TAGS)
WRITES = (PUT, COPY, CREATE_UPLOAD, PUT_TAGS, DELETE_TAGS, DELETE, DELETE_VERSION, DELETE_BATCH)
LISTINGS = (LIST, LIST_V2, LIST_VERSIONS)
BUCKET_READS = (LIST_UPLOADS, GET_LOCATION, GET_BUCKET_TAGS)


@dataclass(frozen=True)
class Request:
    operation: Operation
    key: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    query: Mapping[str, str] = field(default_factory=dict)
    tags: Mapping[str, str] = field(default_factory=dict)
    copy_source: str = ""

    def __str__(self) -> str:
        details = (f"{name}={value}" for name, value in vars(self).items() if value and name != "operation")
        return " ".join((self.operation.name, *details))


@dataclass(frozen=True)
class Scenario:
    """`policies` is the user or bucket policy, then any session policy. No request uses a key after it is written."""

    caller: Caller
    policies: list[list[Statement]]
    requests: list[Request]
