"""Fills MinIO, and keeps changing it. The bulk bypasses boto3, which would take most of the CPU."""

import base64
import hashlib
import itertools
import random
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from background import Background
from process import ScriptError
from s3_client import S3

# The bucket of each object, by the last digit of its number.
BUCKET_OF = ["plain"] * 5 + ["versioned"] * 4 + ["locked"]
SMALL_BUCKETS = ["locked", "plain", "versioned"]
MAX_SMALL_BYTES = 4096
PART_BYTES = 64 << 20
THREADS = 16
WRITE_PAUSE_S = 0.02
ODD_KEYS = [
    "a b+c",
    "100%25 %",
    "é/😀",
    "<&>\"'",
    "?x=1#y",
    "tab\tline\n.",
    "folder/",
    "folder/a",
    "folder.",
    "k" * 255,
]


def key_of(number: int) -> str:
    return f"{number // 1000:03}/{number:07}"


def call(s3: S3, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] = {}, query: str = "") -> Any:
    """Returns the response's headers."""
    md5 = base64.b64encode(hashlib.md5(body).digest()).decode()
    status, received, text = s3.call(method, path, body, {**headers, "content-md5": md5}, query, timeout=300)
    if status >= 300:
        raise ScriptError(f"{method} {path}: {status} {text[:300]!r}")
    return received


def fill(s3: S3, boto: Any, objects: int, large_bytes: int) -> None:
    for bucket in (*SMALL_BUCKETS, "large", "odd"):
        boto.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "locked")
    boto.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(lambda number: _put_small(s3, number), range(objects)))
    sizes = [min(PART_BYTES, large_bytes - start) for start in range(0, large_bytes, PART_BYTES)]
    _put_parts(boto, "large", sizes)
    _fill_odd(boto)
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 3}}
    boto.put_object_lock_configuration(
        Bucket="locked", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule}
    )
    boto.put_bucket_tagging(Bucket="plain", Tagging={"TagSet": [{"Key": "team", "Value": "a b"}]})
    expiry = "<Filter><Prefix>tmp/</Prefix></Filter><Expiration><Days>9</Days></Expiration>"
    rules = f"<LifecycleConfiguration><Rule><ID>a</ID><Status>Enabled</Status>{expiry}</Rule></LifecycleConfiguration>"
    call(s3, "PUT", "odd", rules.encode(), query="lifecycle")


def _put_small(s3: S3, number: int) -> None:
    draw, bucket = random.Random(number), BUCKET_OF[number % 10]
    path = f"{bucket}/{key_of(number)}"
    for version in range(draw.choice([2, 3]) if bucket != "plain" and draw.random() < 0.1 else 1):
        headers = {"content-type": "image/png", "x-amz-meta-origin": f"{number}.{version}"}
        if draw.random() < 0.1:
            headers |= {"x-amz-tagging": f"n={number}&note=a%20b%2Bc", "cache-control": "max-age=60"}
        if bucket == "locked" and draw.random() < 0.8:
            headers["x-amz-object-lock-mode"] = draw.choice(["GOVERNANCE", "COMPLIANCE"])
            headers["x-amz-object-lock-retain-until-date"] = f"{draw.randrange(2080, 2090)}-01-02T03:04:05Z"
        if bucket == "locked" and draw.random() < 0.2:
            headers["x-amz-object-lock-legal-hold"] = "ON"
        call(s3, "PUT", path, draw.randbytes(draw.randrange(MAX_SMALL_BYTES)), headers)
    if bucket == "versioned" and draw.random() < 0.03:
        call(s3, "DELETE", path)


def _put_parts(boto: Any, bucket: str, sizes: list[int]) -> None:
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = boto.create_multipart_upload(**upload, ChecksumAlgorithm="CRC32", Tagging="a=b")["UploadId"]
    noise = random.randbytes(max(sizes) + len(sizes))

    def put(number: int) -> dict[str, object]:
        part = boto.upload_part(**upload, PartNumber=number, Body=noise[number : number + sizes[number - 1]])
        return {"PartNumber": number, "ETag": part["ETag"], "ChecksumCRC32": part["ChecksumCRC32"]}

    with ThreadPoolExecutor(2) as pool:
        parts = list(pool.map(put, range(1, len(sizes) + 1)))
    boto.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def _fill_odd(boto: Any) -> None:
    """Awkward keys, and null versions below, between and above others."""
    for step, status in enumerate([None, "Enabled", "Suspended", "Enabled", "Suspended"], start=1):
        if status:
            boto.put_bucket_versioning(Bucket="odd", VersioningConfiguration={"Status": status})
        for key in ODD_KEYS[::step]:
            body = b"" if key.endswith("/") else b"x" * (step - 1)
            boto.put_object(Bucket="odd", Key=key, Body=body, ChecksumAlgorithm="SHA256", Metadata={"empty": ""})
        boto.delete_object(Bucket="odd", Key=ODD_KEYS[step])
    _put_parts(boto, "odd", [(5 << 20) + 1, 7 << 20, 9])


def writing(s3: S3, objects: int) -> Background:
    """Changes each object at most once, so that no request fails, and keeps adding new ones."""
    draw, rounds = random.Random(0), itertools.count()
    unchanged = draw.sample(range(objects), objects // 2)

    def write() -> None:
        if unchanged:
            _change(s3, unchanged.pop(), draw)
        if (number := next(rounds)) % 5 == 0:
            _put_small(s3, objects + number // 5)

    return Background(WRITE_PAUSE_S, write)


def _change(s3: S3, number: int, draw: random.Random) -> None:
    bucket = BUCKET_OF[number % 10]
    path = f"{bucket}/{key_of(number)}"
    status, current, _ = s3.call("HEAD", path)
    action = draw.choice(["overwrite", "delete", "tag", "hold" if bucket == "locked" else "erase"])
    if action == "overwrite" or status != 200:
        call(s3, "PUT", path, draw.randbytes(100))
    elif action == "delete":
        call(s3, "DELETE", path)
    elif action == "erase":
        call(s3, "DELETE", path, query=f"versionId={current.get('x-amz-version-id', 'null')}")
    elif action == "tag":
        tags = b"<Tagging><TagSet><Tag><Key>changed</Key><Value>yes</Value></Tag></TagSet></Tagging>"
        call(s3, "PUT", path, tags, query="tagging")
    else:
        hold = "OFF" if current.get("x-amz-object-lock-legal-hold") == "ON" else "ON"
        call(s3, "PUT", path, f"<LegalHold><Status>{hold}</Status></LegalHold>".encode(), query="legal-hold")
