"""What each application's job is given: a bucket, the servers, and an independent client to verify results with."""

import argparse
import contextlib
import json
import os
import random
import traceback
from collections.abc import Collection, Iterator, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any

import boto3
from application_cluster import ApplicationCluster
from botocore.config import Config

from aws_clients import Credentials, create_user, policy_document
from expectations import OK, Expectations, outcome
from launcher import wait_until
from process import ScriptError

REGION = "us-east-1"
MIB = 1 << 20
# Has characters that must be encoded in a URL, in a signature and in XML.
AWKWARD_NAME = "é a+b=c&d 50%.txt"
# A job that starts a server or a client of its own needs these.
INHERITED = ("PATH", "DULSE", "MINIO", "CHECK_CACHE", "SCRATCH", "PYTHONPATH", "PYTHONDONTWRITEBYTECODE")


def chosen(wanted: Sequence[str] | None, known: Collection[str]) -> list[str]:
    """The values of a repeatable option, by default all."""
    if unknown := set(wanted or ()) - set(known):
        raise ScriptError(f"unknown name {min(unknown)!r}: choose from {', '.join(known)}")
    return list(dict.fromkeys(wanted or known))


class Job:
    """An application uses the first two of `endpoints`, or all. `s3` verifies through the third."""

    def __init__(
        self, name: str, program: Path | None, cluster: ApplicationCluster, options: argparse.Namespace
    ) -> None:
        self.options = options
        self.cluster, self.endpoints, self.key = cluster, cluster.endpoints, cluster.administrator
        self.bucket = name + "-data"
        self.directory = cluster.directory / name
        self.directory.mkdir()
        self.expect = Expectations()
        self.environment = {
            **{name: os.environ[name] for name in INHERITED if name in os.environ},
            "HOME": str(self.directory),
            "TMPDIR": os.environ.get("TMPDIR", "/tmp"),
            "LC_ALL": "C.UTF-8",
            "AWS_ACCESS_KEY_ID": self.key.access_key,
            "AWS_SECRET_ACCESS_KEY": self.key.secret_key,
            "AWS_REGION": REGION,
            "AWS_DEFAULT_REGION": REGION,
            "AWS_ENDPOINT_URL": self.endpoints[0],
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        self._program = program
        self._random = random.Random(name)

    @property
    def program(self) -> Path:
        assert self._program, "this application has no installer"
        return self._program

    @cached_property
    def s3(self) -> Any:
        return self.client("s3", self.endpoints[2], self.key)

    @cached_property
    def iam(self) -> Any:
        return self.client("iam", self.endpoints[2], self.key)

    @cached_property
    def read_only_key(self) -> Credentials:
        """A key that may list and read the job's bucket, and do nothing else."""
        user = f"{self.bucket}-reader"
        key = create_user(self.iam, user)
        arn = f"arn:aws:s3:::{self.bucket}"
        statement = {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:GetObject"], "Resource": [arn, f"{arn}/*"]}
        self.iam.put_user_policy(UserName=user, PolicyName="read", PolicyDocument=policy_document([statement]))
        self.wait_for_access(key, self.bucket)
        return key

    @property
    def wrong_key(self) -> Credentials:
        return Credentials(self.key.access_key, "not-the-secret-key")

    def client(self, service: str, endpoint: str, key: Credentials) -> Any:
        """A boto3 client with the default retries."""
        return boto3.client(
            service,
            endpoint_url=endpoint,
            region_name=REGION,
            aws_access_key_id=key.access_key,
            aws_secret_access_key=key.secret_key,
            verify=str(self.cluster.ca_file) if self.cluster.ca_file else None,
            config=Config(proxies={}),
        )

    def wait_for_access(self, key: Credentials, bucket: str) -> None:
        """A change to a user takes a few seconds to reach all gateways."""
        clients = [self.client("s3", endpoint, key) for endpoint in self.endpoints]
        wait_until("a new key works", lambda: all(outcome(s3.head_bucket, Bucket=bucket) == OK for s3 in clients))

    @contextlib.contextmanager
    def part(self, name: str) -> Iterator[None]:
        """An exception counts as a violation, and ends only this part."""
        try:
            yield
        except Exception:
            self.expect.fail(f"{name} stopped early: {traceback.format_exc(limit=5)}")

    def content(self, size: int) -> bytes:
        """Random bytes, or as often hexadecimal digits, which the server compresses."""
        data = self._random.randbytes(size)
        return data if self._random.random() < 0.5 else data.hex()[:size].encode()

    def put(self, key: str, content: bytes) -> None:
        self.s3.put_object(Bucket=self.bucket, Key=key, Body=content)

    def read(self, key: str) -> bytes:
        return bytes(self.s3.get_object(Bucket=self.bucket, Key=key)["Body"].read())

    def keys(self, prefix: str = "") -> list[str]:
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket, Prefix=prefix)
        return [entry["Key"] for page in pages for entry in page.get("Contents", [])]

    def expect_stored(self, key: str, content: bytes) -> None:
        self.expect.same_bytes(f"the object {key}", self.read(key), content)

    def expect_multipart(self, key: str) -> None:
        """Guards against a client whose threshold has risen above the size that a job uses."""
        self.expect.contains(f"the ETag of {key}", self.s3.head_object(Bucket=self.bucket, Key=key)["ETag"], "-")

    def expect_no_open_uploads(self) -> None:
        self.expect.equal("open uploads", self.s3.list_multipart_uploads(Bucket=self.bucket).get("Uploads", []), [])

    def write_json(self, name: str, value: object) -> Path:
        path = self.directory / name
        path.write_text(json.dumps(value))
        return path
