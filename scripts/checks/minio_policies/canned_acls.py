"""The root key creates objects and buckets with each canned ACL, and others then try to use them.

MinIO ignores these headers, so they must share nothing in dulse either.
"""

from collections.abc import Iterator, Mapping

from connection import ALLOWED, ANONYMOUS, DENIED, ROOT, Connection
from tenant_probes import CONTENT, FIRST_PART, PUBLIC_GRANT, Probe
from tenant_trial import Trial
from tenants import OUTSIDER

from expectations import Expectations

CANNED_ACLS = (
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
    "log-delivery-write",
)
HEADERS = {name: {"x-amz-acl": name} for name in CANNED_ACLS} | {"grant": PUBLIC_GRANT}
PLAIN_BUCKET = "canned"
OUTSIDER_OBJECT = "filler-0/own"
CALLERS = {"root": ROOT, "an anonymous client": ANONYMOUS, "another user": OUTSIDER}


def _writes(bucket: str, name: str, headers: Mapping[str, str]) -> Iterator[Probe]:
    path, source = f"{bucket}/{name}", f"{PLAIN_BUCKET}/source"
    yield Probe("PutObject", f"PUT {path}-put", headers, CONTENT)
    yield Probe("CopyObject", f"PUT {path}-copy", {**headers, "x-amz-copy-source": source}, needs=source)
    yield Probe("PostObject", f"POST {path}-form", {"acl": headers.get("x-amz-acl", "private")})
    upload = f"{path}-parts?uploads"
    yield Probe("CreateMultipartUpload", f"POST {upload}", headers)
    yield Probe("CompleteMultipartUpload", f"POST {path}-parts?uploadId=UPLOAD", body=FIRST_PART, needs=upload)


def _uses(bucket: str, name: str) -> Iterator[Probe]:
    for way in ("put", "copy", "form", "parts"):
        yield Probe("GetObject", f"GET {bucket}/{name}-{way}", shows=CONTENT)
        yield Probe("HeadObject", f"HEAD {bucket}/{name}-{way}")
    yield Probe("ListObjects", f"GET {bucket}")
    yield Probe("PutObject", f"PUT {bucket}/stranger", body=CONTENT)


def probe_canned_acls(dulse: Connection, minio: Connection, expect: Expectations) -> None:
    trials = Trial(dulse, PLAIN_BUCKET), Trial(minio, PLAIN_BUCKET)
    sent = 0

    def send(name: str, caller: str, probe: Probe) -> None:
        nonlocal sent
        sent += 1
        decisions = [trial.decide(CALLERS[caller], probe) for trial in trials]
        what = f"after root's {name}, {probe.request} by {caller}, in dulse and MinIO"
        expect.equal(what, decisions, [ALLOWED if caller == "root" else DENIED] * 2)

    for trial in trials:
        trial.as_root("PUT", PLAIN_BUCKET)
        trial.as_root("PUT", OUTSIDER_OBJECT.partition("/")[0])
        # A key that a store does not know would be denied too.
        known = trial.decide(OUTSIDER, Probe("GetObject", f"GET {OUTSIDER_OBJECT}", needs=OUTSIDER_OBJECT))
        expect.equal(f"the other user reads its own object at {trial.connection.address}", known, ALLOWED)
    for name, headers in HEADERS.items():
        own_bucket = f"{PLAIN_BUCKET}-{name}"
        send(name, "root", Probe("CreateBucket", f"PUT {own_bucket}", headers))
        for bucket in (PLAIN_BUCKET, own_bucket):
            for probe in _writes(bucket, name, headers):
                send(name, "root", probe)
            for probe in _uses(bucket, name):
                for caller in CALLERS:
                    send(name, caller, probe)
    print(f"{sent} requests to each store about root's {len(CANNED_ACLS)} canned ACLs and one grant")
