"""boto3, minio-py and mc with default settings. use_sdks.py describes what a client does."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

SIZED = ("empty", "small", "large")
COLOR = "deep blue"
KEYS = (os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])


@contextmanager
def pipe(name: str) -> Iterator[IO[bytes]]:
    with subprocess.Popen(["cat", name], stdout=subprocess.PIPE) as process:
        assert process.stdout
        yield process.stdout


def verify(name: str, content: bytes, color: str | None) -> None:
    if content != Path(name).read_bytes():
        sys.exit(f"{name}: wrong content")
    if color != COLOR:
        sys.exit(f"{name}: wrong metadata {color!r}")


def use_boto3(endpoint: str, bucket: str, prefix: str) -> None:
    import boto3

    client = boto3.client("s3", endpoint_url=endpoint)
    metadata = {"Metadata": {"color": COLOR}}
    client.create_bucket(Bucket=bucket)
    for name in SIZED:
        with open(name, "rb") as file:
            client.put_object(Bucket=bucket, Key=prefix + name, Body=file, **metadata)
    with pipe("stream") as stream:
        client.upload_fileobj(stream, bucket, prefix + "stream", dict(metadata))
    for name in (*SIZED, "stream"):
        found = client.get_object(Bucket=bucket, Key=prefix + name)
        verify(name, found["Body"].read(), found["Metadata"].get("color"))
    print(
        "PUT", client.generate_presigned_url("put_object", {"Bucket": bucket, "Key": prefix + "presigned", **metadata})
    )
    print("GET", client.generate_presigned_url("get_object", {"Bucket": bucket, "Key": prefix + "small"}))


def use_minio_py(endpoint: str, bucket: str, prefix: str) -> None:
    from minio import Minio

    scheme, address = endpoint.split("://")
    client = Minio(address, *KEYS, secure=scheme == "https")
    metadata = {"x-amz-meta-color": COLOR}
    client.make_bucket(bucket)
    for name in SIZED:
        client.fput_object(bucket, prefix + name, name, metadata=metadata)
    with pipe("stream") as stream:
        client.put_object(bucket, prefix + "stream", stream, length=-1, part_size=10 << 20, metadata=metadata)
    for name in (*SIZED, "stream"):
        found = client.get_object(bucket, prefix + name)
        verify(name, found.read(), found.headers.get("x-amz-meta-color"))
    print("PUT", client.get_presigned_url("PUT", bucket, prefix + "presigned", extra_query_params=metadata))
    print("GET", client.presigned_get_object(bucket, prefix + "small"))


def use_mc(endpoint: str, bucket: str, prefix: str) -> None:
    def mc(*arguments: str, stdin: IO[bytes] | None = None) -> bytes:
        return subprocess.check_output(["mc", *arguments], stdin=stdin)

    target, metadata = f"dulse/{bucket}/{prefix}", f"--attr=color={COLOR}"
    mc("alias", "set", "dulse", endpoint, *KEYS)
    mc("mb", f"dulse/{bucket}")
    for name in SIZED:
        mc("cp", metadata, name, target + name)
    with pipe("stream") as stream:
        mc("pipe", metadata, target + "stream", stdin=stream)
    for name in (*SIZED, "stream"):
        found = json.loads(mc("stat", "--json", target + name))
        verify(name, mc("cat", target + name), found["metadata"].get("X-Amz-Meta-Color"))
    # mc presigns uploads only as POST forms without metadata, and prints a curl command for them.
    form = json.loads(mc("share", "upload", "--json", f"dulse/{bucket}/form"))["share"]
    subprocess.run([*form.replace("<FILE>", "presigned").split(), "-sS", "--fail-with-body"], stdout=2, check=True)
    mc("cp", metadata, f"dulse/{bucket}/form", target + "presigned")
    print("GET", json.loads(mc("share", "download", "--json", target + "small"))["share"])


if __name__ == "__main__":
    {"boto3": use_boto3, "minio-py": use_minio_py, "mc": use_mc}[sys.argv[1]](*sys.argv[2:])
