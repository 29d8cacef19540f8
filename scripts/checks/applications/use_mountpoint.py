"""Mountpoint's S3 client, through the Python binding of the S3 connector for PyTorch."""

import io
import os
from contextlib import AbstractContextManager
from typing import Any
from unittest.mock import patch
from urllib.parse import urlsplit
from xml.etree import ElementTree

from awscrt.auth import AwsCredentialsProvider
from awscrt.http import HttpHeaders, HttpRequest
from awscrt.s3 import (
    S3Client,
    S3RequestTlsMode,
    S3RequestType,
    S3ResponseError,
    create_default_s3_signing_config,
)
from job import AWKWARD_NAME, MIB, REGION, Job
from s3torchconnectorclient import S3Exception
from s3torchconnectorclient._mountpoint_s3_client import MountpointS3Client

from aws_clients import Credentials

PART_SIZE = 5 * MIB
# Mountpoint recognizes a lost conditional write by this start of the message.
PRECONDITION_MESSAGE = "At least one of the pre-conditions you specified did not hold"


def run(job: Job) -> None:
    writer, reader = (connect(endpoint) for endpoint in job.endpoints[:2])
    files = {"data/large": job.content(2 * PART_SIZE + 17), f"data/{AWKWARD_NAME}": b"small", "data/sub/one": b"1"}
    for key, content in files.items():
        write(writer, job.bucket, key, content)
        job.expect_stored(key, content)
        job.expect.same_bytes(f"reading {key}", read(reader, job.bucket, key), content)
        job.expect.equal(f"the size of {key}", reader.head_object(job.bucket, key).size, len(content))
    start, end = PART_SIZE - 10, 2 * PART_SIZE + 5
    job.expect.same_bytes("a range", read(reader, job.bucket, "data/large", start, end), files["data/large"][start:end])

    pages = list(reader.list_objects(job.bucket, "data/", "/", max_keys=1))
    names = [entry.key for page in pages for entry in page.object_info]
    job.expect.equal("the files of a directory", names, ["data/large", f"data/{AWKWARD_NAME}"])
    job.expect.equal("its subdirectories", [name for page in pages for name in page.common_prefixes], ["data/sub/"])

    writer.copy_object(job.bucket, "data/large", job.bucket, "copy")
    job.expect_stored("copy", files["data/large"])
    writer.delete_object(job.bucket, "copy")
    job.expect.equal("a deleted object", job.keys("copy"), [])

    check_errors(job, reader)
    for size in (10, 2 * PART_SIZE):
        lose_conditional_write(job, size)
    job.expect_no_open_uploads()

    # The client asks for a range, and learns from the body of the 416 response that the object is empty.
    write(writer, job.bucket, "empty", b"")
    job.expect.equal("an empty object", read(reader, job.bucket, "empty"), b"")


def check_errors(job: Job, client: Any) -> None:
    with job.expect.raises("reading a missing object", S3Exception, "The key does not exist"):
        read(client, job.bucket, "missing")
    with job.expect.raises("the size of a missing object", S3Exception, "The object was not found"):
        client.head_object(job.bucket, "missing")
    with job.expect.raises("listing a missing bucket", S3Exception, "The bucket does not exist"):
        list(client.list_objects("missing-bucket"))
    with job.expect.raises("reading with a wrong secret", S3Exception, "Forbidden"), using_key(job.wrong_key):
        read(connect(job.endpoints[0]), job.bucket, "data/large")
    with job.expect.raises("writing with a read-only key", S3Exception, "Forbidden"), using_key(job.read_only_key):
        write(connect(job.endpoints[0]), job.bucket, "refused", b"x")


def lose_conditional_write(job: Job, size: int) -> None:
    """The binding cannot send conditions, so this uses the CRT's S3 client, on which Mountpoint's is built."""
    key, first = f"contended-{size}", job.content(size)
    create_exclusively(job, key, first)
    try:
        create_exclusively(job, key, job.content(size))
        job.expect.fail(f"both writers created {key}")
    except S3ResponseError as error:
        body = ElementTree.fromstring(error.body)
        found = (error.status_code, body.findtext("Code"), body.findtext("Condition"))
        job.expect.equal("a lost conditional write", found, (412, "PreconditionFailed", "If-None-Match"))
        job.expect.equal("its message", body.findtext("Message", "")[: len(PRECONDITION_MESSAGE)], PRECONDITION_MESSAGE)
    job.expect_stored(key, first)


def create_exclusively(job: Job, key: str, content: bytes) -> None:
    credentials = AwsCredentialsProvider.new_static(job.key.access_key, job.key.secret_key)
    client = S3Client(
        region=REGION,
        tls_mode=S3RequestTlsMode.DISABLED,
        signing_config=create_default_s3_signing_config(region=REGION, credential_provider=credentials),
        part_size=PART_SIZE,
    )
    headers = {"Host": urlsplit(job.endpoints[0]).netloc, "Content-Length": str(len(content)), "If-None-Match": "*"}
    request = HttpRequest("PUT", f"/{job.bucket}/{key}", HttpHeaders(list(headers.items())), io.BytesIO(content))
    client.make_request(type=S3RequestType.PUT_OBJECT, request=request).finished_future.result()


def connect(endpoint: str) -> Any:
    return MountpointS3Client(REGION, endpoint=endpoint, force_path_style=True, part_size=PART_SIZE)


def using_key(key: Credentials) -> AbstractContextManager[object]:
    """The binding has no parameter for a key: a new client reads it from the environment."""
    return patch.dict(os.environ, AWS_ACCESS_KEY_ID=key.access_key, AWS_SECRET_ACCESS_KEY=key.secret_key)


def write(client: Any, bucket: str, key: str, content: bytes) -> None:
    stream = client.put_object(bucket, key)
    stream.write(content)
    stream.close()


def read(client: Any, bucket: str, key: str, start: int | None = None, end: int | None = None) -> bytes:
    return b"".join(client.get_object(bucket, key, start, end))
