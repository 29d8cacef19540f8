"""A small data set that uses every stored S3 feature, and the responses by which it is recognised later."""

import base64
import hashlib
import re
from dataclasses import dataclass
from email.message import Message

from process import ScriptError
from s3_client import S3

MIN_PART_BYTES = 5 << 20
FAR_DATE = "2120-01-01T00:00:00Z"
BUCKETS = ("plain", "versioned", "suspended", "locked", "public", "empty")
SETTINGS = ("acl", "cors", "lifecycle", "object-lock", "tagging", "versioning")
# The response headers that describe an object rather than the request.
STORED_HEADERS = re.compile(
    "etag|last-modified|cache-control|content-(type|disposition)"
    "|x-amz-(meta-.*|version-id|delete-marker|object-lock-.*|tagging-count|checksum-.*|mp-parts-count)"
)
CORS = (
    "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>"
    "<AllowedOrigin>https://example.com</AllowedOrigin></CORSRule></CORSConfiguration>"
)
LIFECYCLE = (
    "<LifecycleConfiguration><Rule><ID>century</ID><Filter><Prefix>tail/</Prefix></Filter>"
    "<Status>Enabled</Status><Expiration><Days>36500</Days></Expiration></Rule></LifecycleConfiguration>"
)
DEFAULT_RETENTION = (
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
    "<Mode>GOVERNANCE</Mode><Years>90</Years></DefaultRetention></Rule></ObjectLockConfiguration>"
)


@dataclass(frozen=True)
class Response:
    """What a GET returned. `body` is the XML of a subresource, the SHA-256 of an object, or empty for an error."""

    target: str
    status: int
    headers: dict[str, str]
    body: str


@dataclass(frozen=True)
class Upload:
    """An open multipart upload: a POST of `completion` to `target` creates an object with this SHA-256."""

    target: str
    completion: str
    sha256: str


class Refused(ScriptError):
    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status


def call(
    s3: S3, method: str, target: str, body: bytes | str = b"", headers: dict[str, str] | None = None
) -> tuple[Message, str]:
    """The headers and text of a response. Raises unless the request succeeds."""
    path, _, query = target.partition("?")
    data = body.encode() if isinstance(body, str) else body
    status, returned, text = s3.call(method, path, data, headers, query)
    if status not in (200, 204):
        raise Refused(f"{method} {target} at {s3.address}: {status} {text[:300]!r}", status)
    return returned, text.decode(errors="replace")


def elements(xml: str, name: str) -> list[str]:
    return re.findall(f"<{name}>(.*?)</{name}>", xml)


def tagging(value: str) -> str:
    return f"<Tagging><TagSet><Tag><Key>label</Key><Value>{value}</Value></Tag></TagSet></Tagging>"


def set_versioning(s3: S3, bucket: str, status: str = "Enabled") -> None:
    body = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
    call(s3, "PUT", f"{bucket}?versioning", body)


def upload_parts(s3: S3, path: str, parts: list[bytes]) -> Upload:
    upload_id = elements(call(s3, "POST", f"{path}?uploads")[1], "UploadId")[0]
    target, listed = f"{path}?uploadId={upload_id}", ""
    for number, part in enumerate(parts, 1):
        etag = call(s3, "PUT", f"{target}&partNumber={number}", part)[0]["ETag"]
        listed += f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
    completion = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>"
    return Upload(target, completion, hashlib.sha256(b"".join(parts)).hexdigest())


class Sample:
    """Creates the buckets, and remembers what it writes into them."""

    def __init__(self, s3: S3) -> None:
        self.s3 = s3
        self.uploads: list[Upload] = []
        # Of the uploads whose parts stay: the completed and the open ones.
        self.kept_upload_ids: list[str] = []
        self.locked: list[str] = []
        self.objects: list[str] = []
        self.documents = [
            f"{bucket}?{query}" for bucket in BUCKETS for query in (*SETTINGS, "list-type=2", "versions", "uploads")
        ]
        headers = {"locked": {"x-amz-bucket-object-lock-enabled": "true"}, "public": {"x-amz-acl": "public-read"}}
        for bucket in BUCKETS:
            call(s3, "PUT", bucket, headers=headers.get(bucket))
        set_versioning(s3, "versioned")
        call(s3, "PUT", "plain?cors", CORS)
        call(s3, "PUT", "plain?lifecycle", LIFECYCLE)
        call(s3, "PUT", "plain?tagging", tagging("bucket"))

    def write(self, prefix: str) -> None:
        """Writes one of everything under `prefix`."""
        self._write_plain(f"plain/{prefix}")
        self._write_versions(prefix)
        self._write_locks(f"locked/{prefix}")
        self._write_multipart(f"plain/{prefix}")

    def change(self, prefix: str) -> None:
        """Overwrites, deletes and retags some of what `write` stored."""
        self._put(f"plain/{prefix}/overwritten")
        call(self.s3, "DELETE", f"plain/{prefix}/deleted")
        call(self.s3, "PUT", f"plain/{prefix}/described?tagging", tagging("changed"))
        call(self.s3, "PUT", f"plain/{prefix}/made-private?acl", headers={"x-amz-acl": "private"})
        call(self.s3, "PUT", "locked?object-lock", DEFAULT_RETENTION)
        self._put(f"versioned/{prefix}/history")

    def responses(self, s3: S3) -> list[Response]:
        """Reads everything through a gateway."""
        found = []
        for target in sorted({*self.objects, *self.documents}):
            path, _, query = target.partition("?")
            status, headers, body = s3.call("GET", path, headers={"x-amz-checksum-mode": "ENABLED"}, query=query)
            if status >= 500:
                raise ScriptError(f"GET {target} at {s3.address}: {status} {body[:300]!r}")
            if status >= 300:
                found.append(Response(target, status, {}, ""))
            elif target in self.documents:
                found.append(Response(target, status, {}, body.decode()))
            else:
                stored = {name: value for name, value in headers.items() if STORED_HEADERS.fullmatch(name)}
                found.append(Response(target, status, stored, hashlib.sha256(body).hexdigest()))
        return found

    def _put(self, path: str, headers: dict[str, str] | None = None, body: bytes | None = None) -> str:
        """Returns the target of the new version."""
        body = f"{path} {len(self.objects)}\n".encode() * 20 if body is None else body
        version = call(self.s3, "PUT", path, body, headers)[0]["x-amz-version-id"]
        target = f"{path}?versionId={version}" if version else path
        self.objects += [path, target]
        return target

    def _write_plain(self, base: str) -> None:
        for name in ("overwritten", "deleted", "größe & more//"):
            self._put(f"{base}/{name}")
        self._put(f"{base}/empty", body=b"")
        headers = {
            "cache-control": "max-age=60",
            "content-disposition": "inline",
            "content-type": "text/csv",
            "x-amz-checksum-sha256": base64.b64encode(hashlib.sha256(b"a,b").digest()).decode(),
            "x-amz-meta-colour": "red",
            "x-amz-tagging": "label=first&blank=",
        }
        self.documents.append(self._put(f"{base}/described", headers, b"a,b") + "?tagging")
        self._put(f"{base}/copy", {"x-amz-copy-source": f"{base}/deleted"}, b"")
        for name in ("public", "made-private"):
            self.documents.append(self._put(f"{base}/{name}", {"x-amz-acl": "public-read"}) + "?acl")

    def _write_versions(self, prefix: str) -> None:
        versions = [self._put(f"versioned/{prefix}/history") for _ in range(3)]
        call(self.s3, "DELETE", versions[1])
        self._put(f"versioned/{prefix}/hidden")
        call(self.s3, "DELETE", f"versioned/{prefix}/hidden")
        for status in ("Enabled", "Suspended"):
            set_versioning(self.s3, "suspended", status)
            self._put(f"suspended/{prefix}/object")

    def _write_locks(self, base: str) -> None:
        for mode in ("COMPLIANCE", "GOVERNANCE"):
            headers = {"x-amz-object-lock-mode": mode, "x-amz-object-lock-retain-until-date": FAR_DATE}
            self.locked.append(self._put(f"{base}/{mode.lower()}", headers))
            self.documents.append(f"{base}/{mode.lower()}?retention")
        self.locked.append(self._put(f"{base}/held"))
        call(self.s3, "PUT", f"{base}/held?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
        self.documents.append(f"{base}/held?legal-hold")

    def _write_multipart(self, base: str) -> None:
        def parts(name: str) -> list[bytes]:
            return [f"{base}/{name}".encode().ljust(MIN_PART_BYTES), f"end of {base}/{name}".encode()]

        completed = upload_parts(self.s3, f"{base}/completed", parts("completed"))
        call(self.s3, "POST", completed.target, completed.completion)
        self.objects += [f"{base}/completed", f"{base}/completed?partNumber=2"]
        aborted = upload_parts(self.s3, f"{base}/aborted", [b"aborted"]).target
        call(self.s3, "DELETE", aborted)
        self.uploads.append(upload_parts(self.s3, f"{base}/open", parts("open")))
        self.documents.append(self.uploads[-1].target)
        self.kept_upload_ids += [upload.target.rpartition("=")[2] for upload in (completed, self.uploads[-1])]
