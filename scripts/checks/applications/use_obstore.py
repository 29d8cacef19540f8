"""obstore, the Python binding of Rust's object_store crate, with conditional reads, writes and copies."""

from datetime import timedelta
from typing import Any
from urllib.request import urlopen

import obstore
from job import MIB, REGION, Job
from obstore.exceptions import AlreadyExistsError, NotModifiedError, PermissionDeniedError, PreconditionError
from obstore.store import S3Store

from aws_clients import Credentials

# object_store's paths cannot hold a bare `%`.
NAME = "files/é a+b=c&d.txt"


def run(job: Job) -> None:
    store, other = connect(job, 0, job.key), connect(job, 1, job.key)
    large = job.content(11 * MIB)
    store.put("files/large", large)
    job.expect_stored("files/large", large)
    job.expect_multipart("files/large")
    ranges = other.get_ranges("files/large", starts=[0, 5 * MIB - 1], lengths=[3, 2])
    job.expect.equal("ranges", list(map(bytes, ranges)), [large[:3], large[5 * MIB - 1 : 5 * MIB + 1]])
    suffix = other.get("files/large", options={"range": {"suffix": 7}}).bytes()
    job.expect.equal("a suffix", bytes(suffix), large[-7:])

    store.put("files/empty", b"", attributes={"Content-Type": "text/plain", "colour": "blue"}, tags={"kind": "a b"})
    store.rename("files/empty", NAME)
    empty = other.get(NAME)
    job.expect.equal("attributes after a rename", empty.attributes, {"Content-Type": "text/plain", "colour": "blue"})
    job.expect.equal("an empty file", bytes(empty.bytes()), b"")
    job.expect.equal("a listing", paths(other.list("files").collect()), ["files/large", NAME])
    job.expect.equal("a listing from an offset", paths(other.list(offset="files/large").collect()), [NAME])
    with urlopen(obstore.sign(store, "GET", "files/large", timedelta(minutes=10)), timeout=60) as response:
        job.expect.same_bytes("a presigned download", response.read(), large)

    check_conditions(job, store, other)
    with job.expect.raises("reading a missing file", FileNotFoundError):
        store.get("missing")
    with job.expect.raises("a wrong secret", PermissionDeniedError):
        connect(job, 0, job.wrong_key).get(NAME)
    with job.expect.raises("writing with a read-only key", PermissionDeniedError):
        connect(job, 0, job.read_only_key).put("refused", b"x")

    store.delete(job.keys())
    job.expect.equal("objects after deleting all", job.keys(), [])


def check_conditions(job: Job, store: Any, other: Any) -> None:
    raises = job.expect.raises
    first = {"e_tag": store.put("counter", b"1", mode="create")["e_tag"]}
    with raises("creating a file that exists", AlreadyExistsError):
        other.put("counter", b"lost", mode="create")
    second = other.put("counter", b"2", mode=first)
    with raises("updating from a stale version", PreconditionError):
        store.put("counter", b"lost", mode=first)
    with raises("updating a missing file", PreconditionError):
        store.put("missing", b"lost", mode=first)
    with raises("reading a stale version", PreconditionError):
        store.get("counter", options={"if_match": first["e_tag"]})
    with raises("reading an unchanged file", NotModifiedError):
        store.get("counter", options={"if_none_match": second["e_tag"]})
    store.copy("counter", "snapshot", overwrite=False)
    with raises("copying onto a file that exists", AlreadyExistsError):
        other.copy("files/large", "snapshot", overwrite=False)
    job.expect_stored("snapshot", b"2")


def paths(entries: list[dict[str, Any]]) -> list[str]:
    return [entry["path"] for entry in entries]


def connect(job: Job, server: int, key: Credentials) -> Any:
    return S3Store(
        job.bucket,
        endpoint=job.endpoints[server],
        region=REGION,
        access_key_id=key.access_key,
        secret_access_key=key.secret_key,
        copy_if_not_exists="multipart",
        client_options={"allow_http": True},
    )
