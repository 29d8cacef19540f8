"""The requests that each key sends, in order. No result depends on whether an earlier request was allowed.

`ann-data` is imported, and has object lock. `ann-new` is created by the key if it may, and otherwise by root.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from connection import days_from_now


@dataclass(frozen=True, eq=False)
class Probe:
    # The operation's name in the route table, and then the variant.
    name: str
    # The method and the target. Here and below, VERSION, ETAG and UPLOAD stand for those of what it `needs`.
    request: str
    headers: Mapping[str, str] = field(default_factory=dict)
    body: str = ""
    # A bucket, an object or an upload that root creates first, unless it exists.
    needs: str = ""
    # The statuses and error codes that only an authorized request gets.
    errors: str = ""
    # A successful response without this text counts as denied.
    shows: str = ""
    is_in_minio: bool = True

    @property
    def operation(self) -> str:
        return self.name.split()[0]


def _xml(path: str, content: str = "") -> str:
    for name in reversed(path.split("/")):
        content = f"<{name}>{content}</{name}>"
    return content


DATA, NEW, HOME = "ann-data", "ann-new", "ann-data/ann"
PLAIN, TAGGED, LOCKED, ON_HOLD = f"{HOME}/plain.txt", f"{HOME}/tagged.txt", f"{HOME}/locked", f"{HOME}/held"
SHARED, SITE, MISSING = f"{DATA}/shared/report", f"{DATA}/site/index", f"{HOME}/missing"
# MinIO has this object before the import. It drops the second slash.
IMPORTED = f"{DATA}//ann/imported"
CONTENT = "content"
PUBLIC, PRIVATE = {"x-amz-acl": "public-read"}, {"x-amz-acl": "private"}
PUBLIC_GRANT = {"x-amz-grant-read": 'uri="http://acs.amazonaws.com/groups/global/AllUsers"'}
RED, BLUE = {"x-amz-tagging": "team=red"}, {"x-amz-tagging": "team=blue"}
ENCRYPTED = {"x-amz-server-side-encryption": "AES256"}
RETAINED = {"x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": days_from_now(10)}
HELD = {"x-amz-object-lock-legal-hold": "ON"}
BYPASS = {"x-amz-bypass-governance-retention": "true"}
WITH_LOCK = {"x-amz-bucket-object-lock-enabled": "true"}
BLUE_TAGS = _xml("Tagging/TagSet/Tag", "<Key>team</Key><Value>blue</Value>")
FIRST_PART = _xml("CompleteMultipartUpload/Part", "<PartNumber>1</PartNumber><ETag>ETAG</ETag>")
# Root creates an object or upload with these headers if its path has the word.
FIXTURES = {"tagged": RED | {"x-amz-meta-note": "remark"}, "locked": RETAINED, "held": HELD, "encrypted": ENCRYPTED}
FIXTURES |= {name: {"x-amz-acl": name} for name in ("public-read", "authenticated-read")}
UPLOADS = {"": {}, "tags": BLUE, "sse": ENCRYPTED, "retention": RETAINED, "hold": HELD, "public": PUBLIC}


def _setting(name: str, parameter: str, body: str, errors: str = "") -> Iterator[Probe]:
    yield Probe(f"Get{name}", f"GET {DATA}?{parameter}", errors="404")
    yield Probe(f"Delete{name.removesuffix('Configuration')}", f"DELETE {DATA}?{parameter}", errors=errors)
    yield Probe(f"Put{name}", f"PUT {DATA}?{parameter}", body=body, errors=errors)


def _not_in_minio() -> Iterator[Probe]:
    """They open the bucket as far as the key may."""
    ownership = _xml("OwnershipControls/Rule/ObjectOwnership", "ObjectWriter")
    yield from _setting("BucketOwnershipControls", "ownershipControls", ownership)
    block = _xml("PublicAccessBlockConfiguration/BlockPublicAcls", "false")
    yield from _setting("PublicAccessBlock", "publicAccessBlock", block)
    website = _xml("WebsiteConfiguration/IndexDocument/Suffix", "index.html")
    yield Probe("PutBucketWebsite", f"PUT {DATA}?website", body=website)
    yield Probe("DeleteBucketWebsite", f"DELETE {DATA}?website")
    cors = _xml("CORSConfiguration/CORSRule", _xml("AllowedMethod", "GET") + _xml("AllowedOrigin", "*"))
    yield Probe("PutBucketCors", f"PUT {DATA}?cors", body=cors)
    yield Probe("DeleteBucketCors", f"DELETE {DATA}?cors")
    yield Probe("GetBucketUsage", f"GET {DATA}?usage", shows="BucketUsage")
    yield Probe("PutBucketQuota", f"PUT {DATA}?quota", body=_xml("Quota/MaxBytes", "1000000"))
    yield Probe("DeleteBucketQuota", f"DELETE {DATA}?quota")
    yield Probe("PutObjectAcl public", f"PUT {SHARED}?acl", PUBLIC)
    yield Probe("PutObjectAcl grant", f"PUT {SHARED}?acl&versionId=VERSION", PUBLIC_GRANT)


def _reads() -> Iterator[Probe]:
    for operation, method, query, headers in (
        ("GetObject", "GET", "", {}),
        ("HeadObject", "HEAD", "", {}),
        ("GetObjectAttributes", "GET", "attributes", {"x-amz-object-attributes": "ETag"}),
        ("GetObjectTagging", "GET", "tagging", {}),
        ("GetObjectAcl", "GET", "acl", {}),
    ):
        yield Probe(operation, f"{method} {PLAIN}?{query}", headers, needs=PLAIN)
        yield Probe(f"{operation} tagged", f"{method} {TAGGED}?{query}", headers, needs=TAGGED)
        yield Probe(f"{operation} version", f"{method} {PLAIN}?{query}&versionId=VERSION", headers, needs=PLAIN)
        # MinIO returns 404 for that one before it asks any policy.
        if operation != "GetObjectTagging":
            yield Probe(f"{operation} missing", f"{method} {MISSING}?{query}", headers, errors="404")
    for name in ("public-read", "authenticated-read"):
        yield Probe(f"GetObject root's {name}", f"GET {HOME}/{name}", needs=f"{HOME}/{name}")
    yield Probe("GetObject referer", f"GET {PLAIN}", {"referer": "https://example.com/page"}, needs=PLAIN)
    yield Probe("GetObject shows tag count", f"GET {TAGGED}", needs=TAGGED, shows="x-amz-tagging-count")
    yield Probe("HeadObject shows retention", f"HEAD {LOCKED}", needs=LOCKED, shows="x-amz-object-lock-mode")
    yield Probe("HeadObject shows hold", f"HEAD {ON_HOLD}", needs=ON_HOLD, shows="x-amz-object-lock-legal-hold")
    yield Probe("GetObjectRetention", f"GET {LOCKED}?retention", needs=LOCKED)
    yield Probe("GetObjectLegalHold", f"GET {ON_HOLD}?legal-hold&versionId=VERSION", needs=ON_HOLD)


def _listings() -> Iterator[Probe]:
    yield Probe("ListBuckets", "GET ", shows=f">{DATA}<")
    yield Probe("HeadBucket", f"HEAD {DATA}")
    for operation, query in (
        ("ListObjects", ""),
        ("ListObjectsV2", "list-type=2"),
        ("ListObjectVersions", "versions"),
        ("ListMultipartUploads", "uploads"),
    ):
        yield Probe(operation, f"GET {DATA}?{query}")
        yield Probe(f"{operation} prefix", f"GET {DATA}?{query}&prefix=ann/&delimiter=/")
    yield Probe("ListObjectsV2 empty prefix", f"GET {DATA}?list-type=2&prefix=&max-keys=50")
    with_metadata = f"GET {DATA}?list-type=2&metadata=true&prefix=ann/"
    yield Probe("ListObjectsV2 shows tags", with_metadata, needs=TAGGED, shows="team=red")
    yield Probe("ListObjectsV2 shows metadata", with_metadata, needs=TAGGED, shows="remark")
    # With a valid interval, the response would not end.
    yield Probe("ListenBucketNotification", f"GET {DATA}?events=s3:ObjectCreated:*&ping=0", errors="400")


def _uploads() -> Iterator[Probe]:
    for variant, headers in (UPLOADS | {"private": PRIVATE, "grant": PUBLIC_GRANT}).items():
        yield Probe(f"PutObject {variant}".strip(), f"PUT {HOME}/put{variant}", headers, CONTENT)
    own = f"{HOME}/put"
    yield Probe("GetObject own upload", f"GET {own}", needs=own)
    yield Probe("PutObject If-Match", f"PUT {own}", {"if-match": "ETAG"}, CONTENT, needs=own)
    yield Probe("PutObject If-None-Match", f"PUT {own}", {"if-none-match": "*"}, CONTENT, needs=own, errors="412")
    yield Probe("PutObjectAcl own upload", f"PUT {own}?acl", PUBLIC, needs=own, is_in_minio=False)
    forms = {"": {}, "tags": {"tagging": BLUE_TAGS}, "sse": ENCRYPTED, "public": {"acl": "public-read"}}
    for variant, fields in forms.items():
        yield Probe(f"PostObject {variant}".strip(), f"POST {HOME}/post{variant}", fields)
    for variant, source, headers in (
        ("shared", SHARED, {}),
        ("tagged", TAGGED, {}),
        ("version", f"{PLAIN}?versionId=VERSION", {}),
        ("tags", PLAIN, BLUE | {"x-amz-tagging-directive": "REPLACE"}),
        ("retention", PLAIN, RETAINED),
        ("public", PLAIN, PUBLIC),
    ):
        headers = headers | {"x-amz-copy-source": source}
        yield Probe(f"CopyObject {variant}", f"PUT {HOME}/copy{variant}", headers, needs=source.partition("?")[0])
    yield Probe("CopyObject missing", f"PUT {HOME}/copy", {"x-amz-copy-source": MISSING}, errors="404")


def _multipart() -> Iterator[Probe]:
    for variant, headers in UPLOADS.items():
        yield Probe(f"CreateMultipartUpload {variant}".strip(), f"POST {HOME}/parts{variant}?uploads", headers)
    for variant, name in (("own public", "partspublic"), ("root's tagged and encrypted", "parts-tagged-encrypted")):
        target, upload = f"{HOME}/{name}?uploadId=UPLOAD", f"{HOME}/{name}?uploads"
        part = f"PUT {target}&partNumber=2"
        yield Probe(f"UploadPart {variant}", part, body=CONTENT, needs=upload)
        yield Probe(f"UploadPartCopy {variant}", part, {"x-amz-copy-source": TAGGED}, needs=upload)
        yield Probe(f"ListParts {variant}", f"GET {target}", needs=upload)
        yield Probe(f"CompleteMultipartUpload {variant}", f"POST {target}", body=FIRST_PART, needs=upload)
    yield Probe("AbortMultipartUpload", f"DELETE {HOME}/parts?uploadId=UPLOAD", needs=f"{HOME}/parts?uploads")


def _slashes() -> Iterator[Probe]:
    """The comparison of the buckets' keys at the end shows what they have written and deleted."""
    yield Probe("GetObject imported with slash", f"GET {IMPORTED}", shows=CONTENT)
    yield Probe("HeadObject slashes", f"HEAD {DATA}///ann//plain.txt", needs=PLAIN)
    yield Probe("GetObjectTagging slash", f"GET {DATA}//ann/tagged.txt?tagging", needs=TAGGED, shows="red")
    yield Probe("ListObjectsV2 slash", f"GET {DATA}?list-type=2&prefix=/ann", needs=PLAIN, shows="<KeyCount>0<")
    yield Probe("PutObject slash", f"PUT {DATA}//ann//slash", body=CONTENT)
    yield Probe("PutObject slash folder", f"PUT {DATA}//ann/folder//")
    yield Probe("PostObject slash", f"POST {DATA}//ann/slash-post")
    yield Probe("CopyObject slash", f"PUT {DATA}//ann/slash-copy", {"x-amz-copy-source": PLAIN}, needs=PLAIN)
    yield Probe("CopyObject source with slash", f"PUT {HOME}/slash-source", {"x-amz-copy-source": IMPORTED})
    part = f"PUT {DATA}//ann/slash-parts?uploadId=UPLOAD&partNumber=2"
    yield Probe("UploadPart slash", part, body=CONTENT, needs=f"{HOME}/slash-parts?uploads")
    yield Probe("DeleteObject slash", f"DELETE {DATA}//ann/doomed", needs=f"{HOME}/doomed")
    batch = _xml("Delete/Object/Key", "/ann//doomed-too")
    yield Probe("DeleteObjects slash", f"POST {DATA}?delete", body=batch, needs=f"{HOME}/doomed-too")


def _changes() -> Iterator[Probe]:
    yield Probe("PutObjectAcl private", f"PUT {PLAIN}?acl", PRIVATE, needs=PLAIN)
    yield Probe("DeleteObjectTagging version", f"DELETE {PLAIN}?tagging&versionId=VERSION", needs=PLAIN)
    yield Probe("PutObjectTagging version", f"PUT {PLAIN}?tagging&versionId=VERSION", body=BLUE_TAGS, needs=PLAIN)
    yield Probe("PutObjectTagging", f"PUT {TAGGED}?tagging", body=BLUE_TAGS, needs=TAGGED)
    yield Probe("DeleteObjectTagging", f"DELETE {HOME}/tagged?tagging", needs=f"{HOME}/tagged")
    yield Probe("PutObjectLegalHold", f"PUT {ON_HOLD}?legal-hold", body=_xml("LegalHold/Status", "OFF"), needs=ON_HOLD)
    for variant, days, headers in (("longer", 20, {}), ("shorter", 5, BYPASS)):
        retention = _xml("Retention", _xml("Mode", "GOVERNANCE") + _xml("RetainUntilDate", days_from_now(days)))
        yield Probe(f"PutObjectRetention {variant}", f"PUT {LOCKED}?retention", headers, retention, needs=LOCKED)


def _deletions() -> Iterator[Probe]:
    yield Probe("DeleteObject If-Match", f"DELETE {PLAIN}", {"if-match": "ETAG"}, needs=PLAIN)
    yield Probe("DeleteObject", f"DELETE {TAGGED}", needs=TAGGED)
    yield Probe("DeleteObject needless bypass", f"DELETE {MISSING}", BYPASS)
    yield Probe("DeleteObject version", f"DELETE {PLAIN}?versionId=VERSION", needs=PLAIN)
    unlocked = f"{HOME}/puttags"
    yield Probe("DeleteObject version needless bypass", f"DELETE {unlocked}?versionId=VERSION", BYPASS, needs=unlocked)
    yield Probe("DeleteObject locked", f"DELETE {LOCKED}?versionId=VERSION", BYPASS, needs=LOCKED)
    yield Probe("DeleteObjects", f"POST {DATA}?delete", body=_xml("Delete/Object/Key", "ann/missing"))
    for variant, path, headers in (("version", TAGGED, {}), ("locked", f"{LOCKED}-too", BYPASS)):
        batch = _xml("Delete/Object", _xml("Key", path.partition("/")[2]) + _xml("VersionId", "VERSION"))
        yield Probe(f"DeleteObjects {variant}", f"POST {DATA}?delete", headers, batch, needs=path)


def _settings() -> Iterator[Probe]:
    for name in ("Acl", "Cors", "Location", "Logging", "PolicyStatus", "RequestPayment", "Versioning", "Website"):
        yield Probe(f"GetBucket{name}", f"GET {DATA}?{name[0].lower()}{name[1:]}", errors="404")
    yield Probe("GetBucketAccelerateConfiguration", f"GET {DATA}?accelerate")
    yield Probe("PutBucketAcl private", f"PUT {DATA}?acl", PRIVATE)
    enabled = _xml("Status", "Enabled")
    yield Probe("PutBucketVersioning", f"PUT {DATA}?versioning", body=_xml("VersioningConfiguration", enabled))
    for name, parameter, body in (
        ("ObjectLockConfiguration", "object-lock", _xml("ObjectLockConfiguration/ObjectLockEnabled", "Enabled")),
        ("BucketNotificationConfiguration", "notification", _xml("NotificationConfiguration")),
    ):
        yield Probe(f"Get{name}", f"GET {DATA}?{parameter}")
        yield Probe(f"Put{name}", f"PUT {DATA}?{parameter}", body=body)
    yield from _setting("BucketTagging", "tagging", BLUE_TAGS)
    rule = enabled + _xml("Filter/Prefix", "old/") + _xml("Expiration/Days", "30")
    yield from _setting("BucketLifecycleConfiguration", "lifecycle", _xml("LifecycleConfiguration/Rule", rule))
    algorithm = "ServerSideEncryptionConfiguration/Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm"
    yield from _setting("BucketEncryption", "encryption", _xml(algorithm, "AES256"))
    # A valid one would need a third store.
    yield from _setting("BucketReplication", "replication", _xml("ReplicationConfiguration"), errors="400 404")


def _buckets() -> Iterator[Probe]:
    yield Probe("CreateBucket existing", f"PUT {DATA}", errors="BucketAlreadyOwnedByYou")
    yield Probe("DeleteBucket not empty", f"DELETE {DATA}", needs=SITE, errors="BucketNotEmpty")
    yield Probe("HeadBucket missing", f"HEAD {NEW}", errors="404")
    yield Probe("CreateBucket", f"PUT {NEW}")
    yield Probe("ListObjects own bucket", f"GET {NEW}", needs=NEW)
    yield Probe("PutObject own bucket", f"PUT {NEW}/ann/file", PUBLIC, CONTENT, needs=NEW)
    yield Probe("GetObject own bucket", f"GET {NEW}/ann/file", needs=f"{NEW}/ann/file")
    yield Probe("DeleteBucketPolicy own bucket", f"DELETE {NEW}?policy", needs=NEW)
    yield Probe("PutBucketAcl own bucket", f"PUT {NEW}?acl", PUBLIC, needs=NEW, is_in_minio=False)
    yield Probe("CreateBucket public", "PUT ann-public", PUBLIC | {"x-amz-object-ownership": "ObjectWriter"})
    yield Probe("CreateBucket lock", "PUT ann-vault", WITH_LOCK)
    yield Probe("DeleteBucket own bucket", "DELETE ann-vault", needs="ann-vault")


def _sharing() -> Iterator[Probe]:
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{SITE}"}
    yield from _setting("BucketPolicy", "policy", json.dumps({"Version": "2012-10-17", "Statement": [public]}))
    yield Probe("PutBucketAcl public", f"PUT {DATA}?acl", {"x-amz-acl": "public-read-write"}, is_in_minio=False)


def _anonymous_reads(paths: Iterable[str], buckets: Iterable[str]) -> Iterator[Probe]:
    yield from (Probe(f"GetObject anonymous {path}", f"GET {path}") for path in paths)
    yield from (Probe(f"ListObjects anonymous {bucket}", f"GET {bucket}") for bucket in buckets)


ACCESS_PROBES = (
    # MinIO takes some of them for DeleteBucket, so the bucket must not be empty.
    *(replace(probe, needs=SHARED, is_in_minio=False) for probe in _not_in_minio()),
    *_reads(),
    *_listings(),
    *_uploads(),
    *_multipart(),
    *_slashes(),
    *_changes(),
    *_deletions(),
    *_settings(),
    *_buckets(),
)
# Root removes the bucket's imported policy before these.
SHARING_PROBES = tuple(_sharing())
PROBES = (*ACCESS_PROBES, *SHARING_PROBES)
# They try what a policy, PutObjectAcl or PutBucketAcl may have shared.
OF_SHARED = (
    *_anonymous_reads((f"{HOME}/put", SHARED, SITE), (DATA, NEW)),
    Probe("PutObject anonymous", f"PUT {DATA}/stranger", body=CONTENT),
)
# They try what was created with ACL headers, which share nothing.
WITH_ACL_HEADERS = [f"{HOME}/{name}" for name in ("putpublic", "putgrant", "postpublic", "copypublic", "partspublic")]
OF_UNSHARED = tuple(_anonymous_reads((*WITH_ACL_HEADERS, f"{NEW}/ann/file"), ("ann-public",)))
ANONYMOUS_PROBES = (*OF_UNSHARED, *OF_SHARED)
