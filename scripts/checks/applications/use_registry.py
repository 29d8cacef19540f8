"""Two Docker registries share a bucket through different servers: push, pull, delete and garbage collection."""

import contextlib
import hashlib
import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from job import MIB, REGION, Job

import launcher
from process import ScriptError
from servers import free_port, request

MEDIA_TYPE = "application/vnd.docker.distribution.manifest.v2+json"
# The smallest part. With the lowered threshold, moving a finished upload copies parts.
CHUNK_SIZE = 5 * MIB


class Registry:
    """A client of the registry's HTTP API."""

    def __init__(self, address: str) -> None:
        self.address = address

    def call(self, method: str, url: str, body: bytes = b"", content_type: str = "") -> tuple[int, Any, bytes]:
        """`url` is a path at the registry, or an absolute URL from a `Location` header."""
        parts = urlsplit(url)
        headers = {"Accept": MEDIA_TYPE, "Content-Type": content_type or "application/octet-stream"}
        target = f"{parts.path}?{parts.query}" if parts.query else parts.path
        status, response_headers, content = request(parts.netloc or self.address, method, target, body, headers, 300)
        if status >= 400:
            raise ScriptError(f"{method} {parts.path}: {status} {content[:500]!r}")
        return status, response_headers, content

    def start_upload(self, repository: str, chunks: Sequence[bytes]) -> str:
        """Each chunk is a request, for which the registry resumes a multipart upload. Returns the upload's URL."""
        location = self.call("POST", f"/v2/{repository}/blobs/uploads/")[1]["Location"]
        for chunk in chunks:
            location = self.call("PATCH", location, chunk)[1]["Location"]
        return str(location)

    def push(self, repository: str, tag: str, layers: Sequence[bytes]) -> str:
        """Returns the manifest's digest."""
        config = json.dumps({"architecture": "amd64", "os": "linux", "comment": tag}).encode()
        for blob in (config, *layers):
            # A first chunk below the smallest part makes the registry restart its multipart upload.
            chunks = [chunk for chunk in (blob[:MIB], blob[MIB : 7 * MIB], blob[7 * MIB :]) if chunk]
            self.call("PUT", f"{self.start_upload(repository, chunks)}&digest={digest(blob)}")
        manifest = {
            "schemaVersion": 2,
            "mediaType": MEDIA_TYPE,
            "config": descriptor("container.image.v1+json", config),
            "layers": [descriptor("image.rootfs.diff.tar.gzip", layer) for layer in layers],
        }
        body = json.dumps(manifest).encode()
        self.call("PUT", f"/v2/{repository}/manifests/{tag}", body, MEDIA_TYPE)
        return digest(body)

    def pull(self, repository: str, tag: str) -> list[str]:
        """Returns the digests of the bytes received. The registry redirects to presigned URLs."""
        digests = []
        for layer in self.read_json(f"/v2/{repository}/manifests/{tag}")["layers"]:
            location = self.call("GET", f"/v2/{repository}/blobs/{layer['digest']}")[1]["Location"]
            digests.append(digest(self.call("GET", location)[2]))
        return digests

    def read_json(self, path: str) -> Any:
        return json.loads(self.call("GET", path)[2])


def run(job: Job) -> None:
    base, old, new = job.content(13 * MIB), job.content(1000), job.content(2000)
    settings = [write_settings(job, number) for number in (0, 1)]
    with serve(job, settings[0]) as first, serve(job, settings[1]) as second:
        old_manifest = first.push("team/app", "old", [base, old])
        second.push("team/app", "new", [base, new])
        job.expect.equal("pulling from the other registry", second.pull("team/app", "old"), [digest(base), digest(old)])
        job.expect.equal("repositories", second.read_json("/v2/_catalog")["repositories"], ["team/app"])
        job.expect.equal("tags", sorted(first.read_json("/v2/team/app/tags/list")["tags"]), ["new", "old"])
        job.expect_stored(blob_key(base), base)
        job.expect_multipart(blob_key(base))
        check_errors(job, first)
        first.call("DELETE", f"/v2/team/app/manifests/{old_manifest}")

    job.expect.equal("the deleted image's layer", job.keys(blob_key(old)), [blob_key(old)])
    launcher.run(job.program, "garbage-collect", settings[1])
    job.expect.equal("that layer after garbage collection", job.keys(blob_key(old)), [])
    with serve(job, settings[0]) as registry:
        job.expect.equal("pulling the other image", registry.pull("team/app", "new"), [digest(base), digest(new)])
        with job.expect.raises("pulling the deleted image", ScriptError, "MANIFEST_UNKNOWN"):
            registry.pull("team/app", "old")


def check_errors(job: Job, registry: Registry) -> None:
    with job.expect.raises("a missing blob", ScriptError, "BLOB_UNKNOWN"):
        registry.call("GET", f"/v2/team/app/blobs/{digest(b'missing')}")
    with job.expect.raises("a missing repository", ScriptError, "NAME_UNKNOWN"):
        registry.read_json("/v2/missing/tags/list")
    with job.expect.raises("an upload with a wrong digest", ScriptError, "DIGEST_INVALID"):
        registry.call("PUT", f"{registry.start_upload('team/app', [b'sent'])}&digest={digest(b'declared')}")
    cancelled = registry.start_upload("team/app", [b"cancelled"])
    registry.call("DELETE", cancelled)
    with job.expect.raises("resuming a cancelled upload", ScriptError, "BLOB_UPLOAD_UNKNOWN"):
        registry.call("PATCH", cancelled, b"more")
    job.expect_no_open_uploads()


def write_settings(job: Job, server: int) -> Path:
    s3 = {
        "regionendpoint": job.endpoints[server],
        "region": REGION,
        "bucket": job.bucket,
        "accesskey": job.key.access_key,
        "secretkey": job.key.secret_key,
        "chunksize": CHUNK_SIZE,
        "multipartcopychunksize": CHUNK_SIZE,
        "multipartcopythresholdsize": CHUNK_SIZE,
    }
    settings = {
        "version": "0.1",
        "storage": {"s3": s3, "delete": {"enabled": True}},
        "http": {"addr": f"127.0.0.1:{free_port()}", "secret": "shared-by-both"},
    }
    # JSON is YAML.
    return job.write_json(f"registry-{server}.yml", settings)


@contextlib.contextmanager
def serve(job: Job, settings: Path) -> Iterator[Registry]:
    registry = Registry(json.loads(settings.read_text())["http"]["addr"])
    with launcher.Process(settings.with_suffix(".log"), [job.program, "serve", settings]) as process:
        process.wait_until("it is ready", lambda: registry.call("GET", "/v2/"))
        yield registry


def digest(blob: bytes) -> str:
    return f"sha256:{hashlib.sha256(blob).hexdigest()}"


def descriptor(kind: str, blob: bytes) -> dict[str, object]:
    return {"mediaType": f"application/vnd.docker.{kind}", "size": len(blob), "digest": digest(blob)}


def blob_key(blob: bytes) -> str:
    hexadecimal = hashlib.sha256(blob).hexdigest()
    return f"docker/registry/v2/blobs/sha256/{hexadecimal[:2]}/{hexadecimal}/data"
