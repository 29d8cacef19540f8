"""Observes the effect of each implemented member: it is read back, or a wrong value fails.

A probe gets a new fixture and a valid value. The first probe whose pattern matches `Operation.Path` is used.
"""

import base64
import re
import time
from collections.abc import Callable
from datetime import timedelta
from typing import Any

from fixture import KEY, SENT, SOURCE_KEY, STORED, TAGS, Fixture, expect
from gateway import checksum
from shapes import FUTURE, PAST, Params, lookup

Probe = Callable[[Fixture, Any], None]
_probes: list[tuple[re.Pattern[str], Probe]] = []

WRITES = "(PutObject|CopyObject|CreateMultipartUpload)"
READS = "(GetObject|HeadObject)"
LISTINGS = "List(Objects|ObjectsV2|ObjectVersions|MultipartUploads)"
DIGEST = r"Checksum[A-Z0-9]+"
PRECONDITION_FAILED, BAD_DIGEST = "412 PreconditionFailed", "400 BadDigest"
OTHER_ETAG = f'"{"0" * 32}"'
MIN_PART_BYTES = 5 << 20
ACCESS_DENIED, INVALID_ARGUMENT = "403 AccessDenied", "400 InvalidArgument"


def probe(pattern: str) -> Callable[[Probe], Probe]:
    def register(function: Probe) -> Probe:
        _probes.append((re.compile(pattern), function))
        return function

    return register


def find(name: str) -> Probe | None:
    return next((function for pattern, function in _probes if pattern.fullmatch(name)), None)


# What a request addresses


@probe(r"Get(Bucket(Encryption|OwnershipControls|Policy|Replication|Website)|PublicAccessBlock)\.Bucket")
def bucket_of_setting(f: Fixture, value: Any) -> None:
    bucket(f, value)
    f.call(f.operation.replace("Get", "Delete"))
    absent = {
        "GetBucketEncryption": "ServerSideEncryptionConfigurationNotFoundError",
        "GetBucketOwnershipControls": "OwnershipControlsNotFoundError",
        "GetBucketPolicy": "NoSuchBucketPolicy",
        "GetBucketReplication": "ReplicationConfigurationNotFoundError",
        "GetBucketWebsite": "NoSuchWebsiteConfiguration",
        "GetPublicAccessBlock": "NoSuchPublicAccessBlockConfiguration",
    }
    f.fails(f.bucket, f"404 {absent[f.operation]}")


@probe(r"\w+\.Bucket")
def bucket(f: Fixture, _: Any) -> None:
    if f.operation != "CreateBucket":
        f.fails("no-such-bucket", "404 NoSuchBucket")
    if f.quick:
        f.send(f.bucket)
        return
    before = f.gateway.dump(f.bucket)
    f.send(f.bucket)
    effect = "no change" if f.gateway.dump(f.bucket) == before else "a change"
    expect(effect, "no change" if f.operation.startswith(("Get", "Head", "List")) else "a change")


@probe(r"\w+\.Expected(Source)?BucketOwner")
def expected_owner(f: Fixture, _: Any) -> None:
    f.rejects("111122223333", ACCESS_DENIED)
    f.send(f.call("GetBucketAcl")["Owner"]["ID"])


@probe(rf"{WRITES}\.Key")
def written_key(f: Fixture, value: str) -> None:
    f.send(value)
    if f.operation == "CreateMultipartUpload":
        expect(lookup(f.call("ListMultipartUploads"), "Uploads.Key"), value)
    else:
        expect(f.call("GetObject", Key=value)["Body"], SENT)


@probe(r"DeleteObject\.Key|DeleteObjects\..*\.Key")
def deleted_key(f: Fixture, other: str) -> None:
    for key, remaining in ((other, 1), (KEY, 0)):
        f.send(key)
        expect(f.call("ListObjectsV2")["KeyCount"], remaining)


@probe(r"\w+\.(Key|UploadId)")
def existing_key_or_upload(f: Fixture, other: str) -> None:
    f.rejects(other, "404 NoSuchUpload" if f.upload_id else "404 NoSuchKey")
    f.send(f.base[f.path])


@probe(r"DeleteObjects?\..*VersionId")
def deleted_version(f: Fixture, _: Any) -> None:
    newer = f.call("PutObject")["VersionId"]
    f.send(f.object["VersionId"])
    expect([version["VersionId"] for version in f.call("ListObjectVersions")["Versions"]], [newer])


@probe(r"\w+\.VersionId")
def version(f: Fixture, _: Any) -> None:
    deleted = f.call("PutObject")["VersionId"]
    f.call("DeleteObject", VersionId=deleted)
    f.rejects(deleted, "404 NoSuchVersion")
    # Under a delete marker, only a request for the version can succeed.
    f.call("DeleteObject")
    f.send(f.object["VersionId"])


# Conditions


@probe(r"\w+\.(CopySource)?If(Match|NoneMatch|ModifiedSince|UnmodifiedSince)|DeleteObjects\..*\.ETag")
def condition(f: Fixture, _: Any) -> None:
    on_source, is_read = f.member.startswith("CopySource"), re.fullmatch(READS, f.operation)
    if f.member == "IfNoneMatch" and not is_read:
        f.rejects("*", PRECONDITION_FAILED)
        f.call("DeleteObject")
        f.send("*")
        return
    current = f.call("HeadObject", Key=SOURCE_KEY if on_source else KEY)
    same, other = (current["LastModified"], PAST) if "Since" in f.member else (current["ETag"], OTHER_ETAG)
    negated = f.member.endswith(("IfNoneMatch", "IfModifiedSince"))
    f.rejects(same if negated else other, "304 NotModified" if negated and is_read else PRECONDITION_FAILED)
    f.send(other if negated else same)


@probe(r"\w+\.MpuObjectSize")
def size_condition(f: Fixture, _: Any) -> None:
    f.rejects(len(STORED) + 1, "400 InvalidRequest")
    f.send(len(STORED))


# Checksums


def multipart_checksum(algorithm: str, only_part: bytes) -> str:
    part = checksum(algorithm, only_part)
    return part if algorithm == "CRC64NVME" else checksum(algorithm, base64.b64decode(part)) + "-1"


@probe(r"(CopyObject|CreateMultipartUpload)\.ChecksumAlgorithm")
def computed_checksum(f: Fixture, algorithm: str) -> None:
    f.write(algorithm)
    expected = (multipart_checksum if f.upload_id else checksum)(algorithm, SENT)
    expect(f.call("HeadObject", ChecksumMode="ENABLED").get(f"Checksum{algorithm}"), expected)


@probe(r"\w+\.(ChecksumAlgorithm|ContentMD5)")
def body_digest(f: Fixture, value: str) -> None:
    if f.upload_id and f.member == "ChecksumAlgorithm":
        f.start_upload(ChecksumAlgorithm=value)
    f.rejects(value, BAD_DIGEST, corrupt=True)
    f.send(value)


@probe(rf"(PutObject|UploadPart)\.{DIGEST}")
def given_checksum(f: Fixture, _: Any) -> None:
    algorithm = f.member.removeprefix("Checksum")
    if f.upload_id:
        f.start_upload(ChecksumAlgorithm=algorithm)
    f.rejects(checksum(algorithm, b"other"), BAD_DIGEST)
    f.send(checksum(algorithm, SENT))
    stored = f.call("ListParts")["Parts"][0] if f.upload_id else f.call("HeadObject", ChecksumMode="ENABLED")
    expect(stored.get(f.member), checksum(algorithm, SENT))


@probe(rf"CompleteMultipartUpload\..*{DIGEST}")
def completion_checksum(f: Fixture, _: Any) -> None:
    algorithm = f.member.removeprefix("Checksum")
    compute = checksum if "Parts" in f.path else multipart_checksum
    f.start_upload(ChecksumAlgorithm=algorithm)
    f.rejects(compute(algorithm, b"other"), "400 InvalidPart" if "Parts" in f.path else BAD_DIGEST)
    f.send(compute(algorithm, STORED))


@probe(r"\w+\.ChecksumType")
def checksum_type(f: Fixture, value: str) -> None:
    if f.upload_id:
        f.start_upload(ChecksumAlgorithm="CRC32", ChecksumType=value)
        f.rejects("COMPOSITE" if value == "FULL_OBJECT" else "FULL_OBJECT", BAD_DIGEST)
    else:
        f.set("ChecksumAlgorithm", "CRC32")
    f.write(value)
    expect(f.call("HeadObject", ChecksumMode="ENABLED").get("ChecksumType"), value)


@probe(rf"{READS}\.ChecksumMode")
def checksum_mode(f: Fixture, value: str) -> None:
    f.call("PutObject", Body=SENT, ChecksumAlgorithm="SHA1")
    expect([f.send(mode).get("ChecksumSHA1") for mode in (None, value)], [None, checksum("SHA1", SENT)])


# Writing objects


@probe(r"\w+\.(Body|ContentLength|CopySource|CopySourceRange)")
def content(f: Fixture, value: Any) -> None:
    if f.member == "CopySource":
        f.rejects(f"{f.bucket}/missing", "404 NoSuchKey")
    f.send(len(SENT) if f.member == "ContentLength" else f.base.get(f.member, value))
    if f.upload_id:
        f.complete({"PartNumber": 1, "ETag": lookup(f.call("ListParts"), "Parts.ETag")})
    expect(f.call("GetObject")["Body"], SENT[1:4] if f.member == "CopySourceRange" else SENT)


@probe(rf"{WRITES}\.(CacheControl|Content\w+|Expires|Metadata|ObjectLock\w+|WebsiteRedirectLocation)")
def stored_header(f: Fixture, value: Any) -> None:
    if f.member in ("ObjectLockMode", "ObjectLockRetainUntilDate"):
        f.base |= {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": FUTURE}
    if f.source and not f.member.startswith(("ObjectLock", "Website")):
        f.set("MetadataDirective", "REPLACE")
    f.write(value)
    # A legal hold is reported only while it is on.
    expect(f.call("HeadObject").get(f.member, "OFF"), value)


@probe(rf"{WRITES}\.Tagging")
def tags(f: Fixture, _: Any) -> None:
    if f.source:
        f.set("TaggingDirective", "REPLACE")
    f.write("a=b%20c")
    expect(f.call("GetObjectTagging")["TagSet"], [{"Key": "a", "Value": "b c"}])


@probe(r"CopyObject\.(Metadata|Tagging)Directive")
def directive(f: Fixture, value: str) -> None:
    f.rejects("OTHER", INVALID_ARGUMENT)
    f.send(value)
    copied = {"Metadata": f.call("HeadObject")["Metadata"], "Tagging": f.call("GetObjectTagging")["TagSet"]}
    expect([f"{name}Directive" for name in copied if not copied[name]], [f.member] if value == "REPLACE" else [])


@probe(r"\w+\.ACL")
def canned_acl(f: Fixture, value: str) -> None:
    f.write(value)
    grants = f.call("GetObjectAcl" if f.object else "GetBucketAcl")["Grants"]
    groups = {(g["Grantee"]["URI"].rpartition("/")[2], g["Permission"]) for g in grants if "URI" in g["Grantee"]}
    expected = {
        "authenticated-read": {("AuthenticatedUsers", "READ")},
        "public-read": {("AllUsers", "READ")},
        "public-read-write": {("AllUsers", "READ"), ("AllUsers", "WRITE")},
    }
    expect(groups, expected.get(value, set()))


@probe(r"UploadPart(Copy)?\.PartNumber")
def written_part(f: Fixture, number: int) -> None:
    f.rejects(10_001, INVALID_ARGUMENT)
    f.send(number)
    expect([part["PartNumber"] for part in f.call("ListParts")["Parts"]], [1, number])


@probe(r"CompleteMultipartUpload\..*\.(ETag|PartNumber)")
def listed_part(f: Fixture, _: Any) -> None:
    f.rejects(OTHER_ETAG if f.member == "ETag" else 2, "400 InvalidPart")
    f.send(f.part[f.member])


@probe(r"\w+\.BypassGovernanceRetention")
def bypass(f: Fixture, _: Any) -> None:
    f.call("PutObjectRetention", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": FUTURE + timedelta(days=1)})
    f.set("Delete.Objects.VersionId" if "Delete" in f.base else "VersionId", f.object["VersionId"])
    f.rejects(False, ACCESS_DENIED)
    f.send(True)


@probe(r"DeleteObjects\.Delete\.Quiet")
def quiet(f: Fixture, _: Any) -> None:
    expect([lookup(f.send(value), "Deleted.Key") for value in (False, True)], [KEY, None])


# Reading objects


def store_two_parts(f: Fixture) -> None:
    f.start_upload(ChecksumAlgorithm="CRC32")
    f.complete(f.upload_part(1, bytes(MIN_PART_BYTES), "CRC32"), f.upload_part(2, SENT, "CRC32"))


@probe(rf"{READS}\.Response\w+")
def response_header(f: Fixture, value: Any) -> None:
    expect(f.send(value).get(f.member.removeprefix("Response")), value)


@probe(rf"{READS}\.(Range|PartNumber)")
def partial_read(f: Fixture, _: Any) -> None:
    store_two_parts(f)
    found = f.send(2 if f.member == "PartNumber" else f"bytes={MIN_PART_BYTES}-")
    expect((found["ContentLength"], found.get("Body", SENT)), (len(SENT), SENT))


@probe(r"GetObjectAttributes\.ObjectAttributes")
def attribute(f: Fixture, value: str) -> None:
    f.start_upload(ChecksumAlgorithm="CRC32")
    f.complete(f.part)
    expect(set(f.send(value)) & set(f.shape.members[f.member].member.enum), {value})


@probe(r"\w+\.(MaxParts|PartNumberMarker)")
def page_of_parts(f: Fixture, _: Any) -> None:
    if f.upload_id:
        f.upload_part(2, SENT)
    else:
        store_two_parts(f)
        f.set("ObjectAttributes", "ObjectParts")
    found = f.send(1)
    numbers = [part["PartNumber"] for part in found.get("ObjectParts", found)["Parts"]]
    expect(numbers, [1 if f.member == "MaxParts" else 2])


# Listings


def store_entries(f: Fixture, *keys: str) -> None:
    for key in keys:
        f.call("CreateMultipartUpload" if "Uploads" in f.operation else "PutObject", Key=key)


def entries(page: Params, member: str = "Key") -> list[Any]:
    return [entry.get(member) for name in ("Contents", "Versions", "Uploads") for entry in page.get(name, [])]


@probe(rf"{LISTINGS}\.(Version|Upload)IdMarker")
def id_marker(f: Fixture, _: Any) -> None:
    """A key's uploads are listed oldest first, and its versions newest first."""
    member, ids = f.member.removesuffix("Marker"), []
    for _ in range(6):
        ids.append(f.call("CreateMultipartUpload" if member == "UploadId" else "PutObject")[member])
        time.sleep(0.002)
    first, *rest = ids if member == "UploadId" else ids[::-1]
    f.set("KeyMarker", KEY)
    expect(entries(f.send(first), member), rest)


@probe(r"ListObjectsV2\.ContinuationToken")
def continuation(f: Fixture, _: Any) -> None:
    store_entries(f, "a", "b")
    expect(entries(f.send(f.call(f.operation, MaxKeys=1)["NextContinuationToken"])), ["b"])


@probe(r"ListObjectsV2\.FetchOwner")
def fetch_owner(f: Fixture, _: Any) -> None:
    store_entries(f, KEY)
    owners = [lookup(f.send(value), "Contents.Owner.ID") for value in (False, True)]
    expect(owners, [None, f.call("GetBucketAcl")["Owner"]["ID"]])


@probe(rf"{LISTINGS}\.(Delimiter|EncodingType|Prefix|Max\w+|\w*Marker|StartAfter)")
def listing(f: Fixture, _: Any) -> None:
    store_entries(f, "a-a", "b", "c%")
    value, expected = {
        "Delimiter": ("-", ["b", "c%"]),
        "EncodingType": ("url", ["a-a", "b", "c%25"]),
        "Prefix": ("b", ["b"]),
        **dict.fromkeys(("MaxKeys", "MaxUploads"), (1, ["a-a"])),
        **dict.fromkeys(("Marker", "KeyMarker", "StartAfter"), ("b", ["c%"])),
    }[f.member]
    expect(entries(f.send(value)), expected)


@probe(r"ListBuckets\.(Prefix|MaxBuckets|ContinuationToken)")
def bucket_listing(f: Fixture, _: Any) -> None:
    second = f"{f.bucket}-second"
    f.call("CreateBucket", Bucket=second)
    f.set("Prefix", f.bucket)
    token = f.call("ListBuckets", Prefix=f.bucket, MaxBuckets=1).get("ContinuationToken")
    found = f.send({"Prefix": second, "MaxBuckets": 1, "ContinuationToken": token}[f.member])
    expect([entry["Name"] for entry in found["Buckets"]], [f.bucket if f.member == "MaxBuckets" else second])


# Configurations


@probe(r"CreateBucket\.ObjectLockEnabledForBucket")
def lock_at_creation(f: Fixture, _: Any) -> None:
    f.send(True)
    expect(lookup(f.call("GetObjectLockConfiguration"), "ObjectLockConfiguration.ObjectLockEnabled"), "Enabled")


@probe(r"CreateBucket\.CreateBucketConfiguration\.Tags\.\w+")
def tags_at_creation(f: Fixture, value: str) -> None:
    f.set("CreateBucketConfiguration.Tags", TAGS[0])
    f.send(value)
    expect(f.call("GetBucketTagging")["TagSet"], [TAGS[0] | {f.member: value}])


@probe(r"Put(?!\w*(Acl|Encrypt|Notif|Owner|AccessBlock|Repl|Web))\w+\.(\w+\..+|TransitionDefaultMinimumObjectSize)")
def configuration(f: Fixture, value: Any) -> None:
    parent = f.path.rpartition(".")[0]
    if f.member == "NewerNoncurrentVersions":
        f.set(f"{parent}.NoncurrentDays", 1)
    if ".And." in f.path:
        f.set("LifecycleConfiguration.Rules.Filter.And", {"Prefix": "old/", "Tags": TAGS})
    f.send(value)
    found = f.call(f.operation.replace("Put", "Get", 1))
    # Some responses leave out the document's root.
    root, _, rest = f.path.partition(".")
    expect(lookup(found, f.path if root in found else rest), value)
