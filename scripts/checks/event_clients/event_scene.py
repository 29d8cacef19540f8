"""The servers and clients that all parts of the check share."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from aws_clients import ACCOUNT_ID
from event_webhook import Webhook
from expectations import Expectations
from launcher import wait_until
from minio_client import Mc
from s3_deployment import Deployment

TARGET = "hook"
MINIO_ARN = f"arn:minio:sqs::{TARGET}:webhook"
# Has characters that must be encoded in a URL, in JSON and in XML.
AWKWARD_NAME = "é a+b=c&d 50%~(1)"


def aws_arn(target: str = TARGET) -> str:
    return f"arn:aws:sqs:us-east-1:{ACCOUNT_ID}:{target}"


@dataclass(frozen=True)
class Scene:
    """`s3` and `minio` are boto3 clients. `mc` has the aliases minio and dulse, the latter at another server."""

    directory: Path
    cluster: Deployment
    s3: Any
    minio: Any
    mc: Mc
    webhook: Webhook
    expect: Expectations

    def environment(self) -> dict[str, str]:
        return {
            "PATH": os.environ["PATH"],
            "HOME": str(self.directory),
            "AWS_ACCESS_KEY_ID": self.cluster.key[0],
            "AWS_SECRET_ACCESS_KEY": self.cluster.key[1],
            "AWS_REGION": "us-east-1",
            "AWS_ENDPOINT_URL": self.s3.meta.endpoint_url,
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def next_message(self, cause: str) -> Any:
        return wait_until(f"an event arrives for {cause}", lambda: next(self.webhook.take(), None)).message

    def keys(self, bucket: str, prefix: str = "") -> set[str]:
        return {entry["Key"] for entry in self.s3.list_objects_v2(Bucket=bucket, Prefix=prefix).get("Contents", [])}
