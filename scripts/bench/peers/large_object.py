"""Uploads one object whose content the caller knows, in each of the ways that a store may lay out differently."""

import re
import urllib.parse
from collections.abc import Mapping
from email.message import Message
from typing import NamedTuple

from results import MIB
from store import BUCKET, Store

from process import ScriptError
from servers import assign, request

PATH = f"{BUCKET}/large"
# The default of the AWS CLI and boto3.
PART_BYTES = 8 * MIB


class Location(NamedTuple):
    """Where a GET without credentials finds the object."""

    address: str
    target: str


def call(
    store: Store, method: str, body: bytes = b"", headers: Mapping[str, str] | None = None, query: str = ""
) -> tuple[Message, str]:
    """An S3 request for the object. A copy or a completion can fail with status 200."""
    status, response_headers, response = store.client().call(method, PATH, body, headers, query)
    if status != 200 or b"<Error>" in response:
        raise ScriptError(f"{method} {PATH} returned {status} {response[:200]!r}")
    return response_headers, response.decode()


def put_whole(store: Store, content: bytes) -> Location:
    call(store, "PUT", content)
    return _presigned(store)


def put_in_parts(store: Store, content: bytes) -> Location:
    if not (created := re.search("<UploadId>(.*?)</UploadId>", call(store, "POST", query="uploads")[1])):
        raise ScriptError("CreateMultipartUpload returned no upload id")
    upload, parts = urllib.parse.urlencode({"uploadId": created[1]}), ""
    for number, start in enumerate(range(0, len(content), PART_BYTES), 1):
        headers, _ = call(store, "PUT", content[start : start + PART_BYTES], query=f"{upload}&partNumber={number}")
        parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{headers['ETag']}</ETag></Part>"
    call(store, "POST", f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode(), query=upload)
    return _presigned(store)


def put_needle(store: Store, content: bytes) -> Location:
    target = "/" + assign(store, 1)[0]
    status, _, response = request(store.volume, "PUT", target, content, {"Content-Type": "application/octet-stream"})
    if status != 201:
        raise ScriptError(f"PUT {target} returned {status} {response[:200]!r}")
    return Location(store.volume, target)


def _presigned(store: Store) -> Location:
    client = store.client()
    return Location(client.address, "/" + next(client.links("GET", [PATH])))
