"""Requests for buckets and their settings, and requests that must fail."""

from collections.abc import Iterator

from exchange import Caller, Request, content_md5
from object_requests import TAGGING, crc32
from scene import Scene

VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
LIFECYCLE = (
    b"<LifecycleConfiguration><Rule><ID>old</ID><Filter><Prefix>unused/</Prefix></Filter><Status>Enabled</Status>"
    b"<Expiration><Days>30</Days></Expiration><NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays>"
    b"<NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>"
    b"</LifecycleConfiguration>"
)
SUBRESOURCES = {
    "GetBucketAccelerateConfiguration": "accelerate",
    "GetBucketAcl": "acl",
    "GetBucketCors": "cors",
    "GetBucketEncryption": "encryption",
    "GetBucketLocation": "location",
    "GetBucketLogging": "logging",
    "GetBucketNotificationConfiguration": "notification",
    "GetBucketPolicy": "policy",
    "GetBucketReplication": "replication",
    "GetBucketRequestPayment": "requestPayment",
    "GetBucketVersioning": "versioning",
    "GetBucketWebsite": "website",
    "GetObjectLockConfiguration": "object-lock",
}


def create(scene: Scene) -> Iterator[Request]:
    headers = {"x-amz-bucket-object-lock-enabled": "true"} if scene.has_lock else {}
    yield Request("CreateBucket", "PUT", scene.bucket, {}, headers)
    if scene.is_versioned:
        yield Request("PutBucketVersioning", "PUT", scene.bucket, {"versioning": ""}, {}, VERSIONING)
    # MinIO lists a common prefix even if all its keys have been deleted, so one stays.
    yield Request("PutObject", "PUT", scene.path("dir/sub/kept"), creates=scene.symbol("version"))


def describe(scene: Scene) -> Iterator[Request]:
    requests = [Request(case, "GET", scene.bucket, {name: ""}) for case, name in SUBRESOURCES.items()]
    requests += [Request("HeadBucket", "HEAD", scene.bucket), Request("ListBuckets", "GET", "")]
    yield scene.random.choice(requests)


def configure(scene: Scene) -> Iterator[Request]:
    name, body = scene.random.choice((("tagging", TAGGING), ("lifecycle", LIFECYCLE)))
    for method in ("PUT", "GET", "DELETE", "GET"):
        case = f"{method.title()}Bucket{name.title()}"
        yield Request(case, method, scene.bucket, {name: ""}, {}, body if method == "PUT" else b"")


def remove(scene: Scene) -> Iterator[Request]:
    other = f"{scene.bucket}-other"
    yield Request("CreateBucket", "PUT", other)
    yield Request("PutObject", "PUT", f"{other}/a", {}, {}, b"x")
    yield Request("DeleteBucket not empty", "DELETE", other)
    yield Request("DeleteObject", "DELETE", f"{other}/a")
    yield Request("DeleteBucket", "DELETE", other)
    yield Request("DeleteBucket absent", "DELETE", other)


def unauthorized(scene: Scene) -> Iterator[Request]:
    caller = scene.random.choice((Caller.ANONYMOUS, Caller.UNKNOWN_KEY, Caller.WRONG_SECRET))
    operation, method, path = scene.random.choice(
        (
            ("GetObject", "GET", scene.path("a")),
            ("HeadObject", "HEAD", scene.path("a")),
            ("PutObject", "PUT", scene.path("a")),
            ("ListObjects", "GET", scene.bucket),
        )
    )
    yield Request(f"{operation} {caller.name.lower()}", method, path, caller=caller)


def invalid(scene: Scene) -> Iterator[Request]:
    bucket, path = scene.bucket, scene.path("refused")
    twice = TAGGING.replace(b"</TagSet>", b"<Tag><Key>colour</Key><Value>blue</Value></Tag></TagSet>")
    uploads = {
        "wrong Content-MD5": {"content-md5": content_md5(b"other")},
        "invalid Content-MD5": {"content-md5": "invalid"},
        "wrong CRC32": {"x-amz-checksum-crc32": crc32(b"other")},
        "invalid storage class": {"x-amz-storage-class": "FAST"},
        "large metadata": {"x-amz-meta-large": "x" * 3000},
        "repeated tag": {"x-amz-tagging": "a=1&a=2"},
    }
    requests = [
        *(Request(f"PutObject {case}", "PUT", path, {}, headers, b"x") for case, headers in uploads.items()),
        Request("PutObject long key", "PUT", scene.path("k" * 1025), {}, {}, b"x"),
        Request("PutObject absent bucket", "PUT", "absent/a", {}, {}, b"x"),
        Request("GetObject absent bucket", "GET", "absent/a"),
        Request("HeadBucket absent", "HEAD", "absent"),
        Request("ListObjectsV2 absent bucket", "GET", "absent", {"list-type": "2"}),
        Request("CreateBucket invalid name", "PUT", "a_b"),
        Request("ListObjects negative limit", "GET", bucket, {"max-keys": "-1"}),
        Request("ListObjectsV2 invalid limit", "GET", bucket, {"list-type": "2", "max-keys": "many"}),
        Request("ListObjects invalid encoding", "GET", bucket, {"encoding-type": "rot13"}),
        Request("GetObject invalid version", "GET", path, {"versionId": "not a version"}),
        Request("GetObject invalid part", "GET", path, {"partNumber": "first"}),
        Request("CopyObject absent bucket", "PUT", path, {}, {"x-amz-copy-source": "absent/a"}),
        Request("CopyObject invalid source", "PUT", path, {}, {"x-amz-copy-source": "no-key"}),
        Request("DeleteObjects malformed", "POST", bucket, {"delete": ""}, {}, b"<Delete>"),
        Request("PutBucketTagging malformed", "PUT", bucket, {"tagging": ""}, {}, b"<Tagging>"),
        Request("PutBucketTagging repeated tag", "PUT", bucket, {"tagging": ""}, {}, twice),
        Request("PutBucketPolicy malformed", "PUT", bucket, {"policy": ""}, {}, b"{"),
        Request("AbortMultipartUpload absent", "DELETE", "absent/a", {"uploadId": "absent"}),
    ]
    yield scene.random.choice(requests)
