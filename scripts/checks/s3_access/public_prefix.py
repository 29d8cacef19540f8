"""`mc anonymous set download` on a prefix exposes its current objects and their listing, and nothing else."""

import base64
import hashlib
import os
import re
from pathlib import Path
from typing import Any, NamedTuple

from aws_clients import Credentials, client
from expectations import Expectations
from minio_client import Alias, Mc
from programs import find_program
from servers import request

BUCKET, OTHER_BUCKET = "site", "site2"
TARGET = f"admin/{BUCKET}/prefix/"
PUBLIC = ("prefix/a", "prefix/deep/b")
PRIVATE = ("prefix2/a", "prefix", "prefixa", "Prefix/a", "other/prefix/a", "private")
TAGGING = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"


class Probe(NamedTuple):
    method: str
    target: str
    body: bytes = b""
    header: tuple[str, str] | None = None


def check(address: str, root: Credentials, expect: Expectations) -> None:
    s3 = client("s3", address, root)
    version_ids = _fill(s3)
    aliases = {"admin": Alias(address, root.access_key, root.secret_key), "anonymous": Alias(address)}
    mc = Mc(find_program("mc"), Path(os.environ["SCRATCH"], "mc"), aliases)
    exposed = [Probe("GET", f"{BUCKET}/{key}") for key in PUBLIC] + [Probe("GET", f"{BUCKET}?prefix=prefix/")]
    _expect_denied(address, exposed, "at first", expect)

    mc.run("anonymous", "set", "download", TARGET)
    expect.equal("mc anonymous get of the prefix", _permission(mc, TARGET), "download")
    expect.equal("mc anonymous list", mc.run("anonymous", "list", TARGET).split(), ["site/prefix/*", "=>", "readonly"])
    _expect_public(address, expect)
    before = _state(s3)
    _expect_denied(address, _reads(version_ids) + _writes(version_ids) + _settings(), "while public", expect)
    _expect_nothing_private(address, expect)
    expect.equal("the bucket after the denied requests", _state(s3), before)

    mc.run("anonymous", "set", "none", TARGET)
    expect.equal("mc anonymous get after set none", _permission(mc, TARGET), "private")
    _expect_denied(address, exposed, "after set none", expect)
    _expect_mc_reads(s3, mc, expect)


def _fill(s3: Any) -> list[str]:
    """Returns the IDs of a noncurrent and of the current version of the first public object."""
    for bucket in (BUCKET, OTHER_BUCKET):
        s3.create_bucket(Bucket=bucket)
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=OTHER_BUCKET, Key=PUBLIC[0], Body=b"private")
    noncurrent = s3.put_object(Bucket=BUCKET, Key=PUBLIC[0], Body=b"private")
    for key in PRIVATE:
        s3.put_object(Bucket=BUCKET, Key=key, Body=b"private")
    current = [s3.put_object(Bucket=BUCKET, Key=key, Body=key.encode()) for key in PUBLIC]
    return [noncurrent["VersionId"], current[0]["VersionId"]]


def _permission(mc: Mc, target: str) -> str:
    return mc.run("anonymous", "get", target).split("`")[-2]


def _state(s3: Any) -> list[object]:
    versions = s3.list_object_versions(Bucket=BUCKET)
    return [
        versions["Versions"],
        versions.get("DeleteMarkers"),
        s3.list_multipart_uploads(Bucket=BUCKET).get("Uploads"),
        s3.get_object_tagging(Bucket=BUCKET, Key=PUBLIC[0])["TagSet"],
        s3.get_bucket_policy(Bucket=BUCKET)["Policy"],
    ]


def _expect_public(address: str, expect: Expectations) -> None:
    for key in PUBLIC:
        expect.equal(f"GET {key}", _send(address, Probe("GET", f"{BUCKET}/{key}")), (200, key))
        expect.equal(f"HEAD {key}", _send(address, Probe("HEAD", f"{BUCKET}/{key}")), (200, ""))
    for query in ("prefix=prefix/", "list-type=2&prefix=prefix%2F"):
        _, listing = _send(address, Probe("GET", f"{BUCKET}?{query}"))
        expect.equal(f"the listing with {query}", tuple(re.findall("<Key>(.*?)</Key>", listing)), PUBLIC)


def _expect_mc_reads(s3: Any, mc: Mc, expect: Expectations) -> None:
    """Without versioning, because mc otherwise reads by version ID, which takes s3:GetObjectVersion."""
    s3.create_bucket(Bucket="unversioned")
    s3.put_object(Bucket="unversioned", Key="prefix/a", Body=b"public")
    mc.run("anonymous", "set", "download", "admin/unversioned/prefix/")
    expect.equal("anonymous mc cat", mc.run("cat", "anonymous/unversioned/prefix/a"), "public")
    expect.equal("anonymous mc ls", mc.run("ls", "anonymous/unversioned/prefix/").split()[-1:], ["a"])


def _expect_denied(address: str, probes: list[Probe], when: str, expect: Expectations) -> None:
    for probe in probes:
        expect.equal(f"anonymous {probe.method} /{probe.target} {when}", _send(address, probe)[0], 403)


def _expect_nothing_private(address: str, expect: Expectations) -> None:
    """Ambiguous requests, which may be refused in any way or answered from within the prefix."""
    for target in (
        "/prefix/../private",
        "/prefix/%2E%2E/private",
        "/prefix%2F..%2Fprivate",
        "?prefix=prefix/&prefix=",
        "?prefix=&prefix=prefix/",
        "?prefix=prefix/&marker=other",
        "?list-type=2&prefix=prefix/&start-after=prefix/z",
    ):
        status, body = _send(address, Probe("GET", BUCKET + target))
        leaked = body == "private" or any(f"<Key>{key}</Key>" in body for key in PRIVATE)
        expect.equal(f"anonymous GET /{BUCKET}{target} leaks or fails", leaked or status >= 500, False)
    batch = f"<Delete><Object><Key>{PUBLIC[0]}</Key></Object></Delete>".encode()
    _, body = _send(address, Probe("POST", f"{BUCKET}?delete", batch))
    expect.equal("anonymous DeleteObjects", re.findall("<Code>(.*?)</Code>", body), ["AccessDenied"])


def _reads(version_ids: list[str]) -> list[Probe]:
    objects = [f"{BUCKET}/{key}" for key in (*PRIVATE, "prefix2/missing")] + [f"{OTHER_BUCKET}/{PUBLIC[0]}"]
    objects += [f"{BUCKET}/{PUBLIC[0]}?versionId={each}" for each in version_ids]
    prefixes = ("", "p", "prefix", "prefix2/", "other/")
    listings = ["", BUCKET, f"{BUCKET}?list-type=2", f"{BUCKET}?delimiter=/", f"{OTHER_BUCKET}?prefix=prefix/"]
    listings += [f"{BUCKET}?{kind}prefix={prefix}" for kind in ("", "list-type=2&") for prefix in prefixes]
    listings += [f"{BUCKET}?{kind}{prefix}" for kind in ("versions", "uploads") for prefix in ("", "&prefix=prefix/")]
    details = [f"{BUCKET}/{PUBLIC[0]}?{name}" for name in ("acl", "tagging", "retention", "legal-hold")]
    gets = [Probe("GET", target) for target in objects + listings + details]
    return gets + [Probe("HEAD", target) for target in (*objects, BUCKET)]


def _writes(version_ids: list[str]) -> list[Probe]:
    public, new = f"{BUCKET}/{PUBLIC[0]}", f"{BUCKET}/prefix/new"
    return [
        Probe("PUT", public, b"changed"),
        Probe("PUT", new, b"new"),
        Probe("PUT", new, header=("x-amz-copy-source", f"/{public}")),
        Probe("PUT", new, header=("x-amz-copy-source", f"/{BUCKET}/private")),
        Probe("POST", f"{new}?uploads"),
        Probe("PUT", f"{public}?tagging", TAGGING),
        Probe("DELETE", f"{public}?tagging"),
        Probe("PUT", f"{public}?acl", header=("x-amz-acl", "public-read")),
        Probe("DELETE", public),
        *(Probe("DELETE", f"{public}?versionId={each}") for each in version_ids),
    ]


def _settings() -> list[Probe]:
    removable = ("cors", "encryption", "lifecycle", "ownershipControls", "policy", "publicAccessBlock", "tagging")
    readable = (*removable, "acl", "object-lock", "policyStatus", "versioning")
    suspension = b"<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>"
    policy = (
        b'{"Version":"2012-10-17","Statement":'
        b'[{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::site/*"}]}'
    )
    return [
        *(Probe("GET", f"{BUCKET}?{name}") for name in readable),
        *(Probe("DELETE", f"{BUCKET}?{name}") for name in removable),
        Probe("PUT", f"{BUCKET}?policy", policy),
        Probe("PUT", f"{BUCKET}?versioning", suspension),
        Probe("PUT", f"{BUCKET}?tagging", TAGGING),
        Probe("PUT", f"{BUCKET}?acl", header=("x-amz-acl", "public-read")),
        Probe("DELETE", BUCKET),
        Probe("PUT", "new-bucket"),
    ]


def _send(address: str, probe: Probe) -> tuple[int, str]:
    headers = dict([probe.header] if probe.header else [])
    if probe.body:
        headers["Content-MD5"] = base64.b64encode(hashlib.md5(probe.body).digest()).decode()
    status, _, body = request(address, probe.method, f"/{probe.target}", probe.body, headers)
    return status, body.decode()
