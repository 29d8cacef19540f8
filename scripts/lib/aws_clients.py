"""boto3 clients that use only the given endpoint and credentials. aws_clients.txt pins the packages."""

import base64
import hashlib
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import boto3
from botocore.config import Config

ACCOUNT_ID = "000000000000"
# No such role exists, so on dulse as on MinIO a session has the permissions of the user who created it.
ROLE_ARN = f"arn:aws:iam::{ACCOUNT_ID}:role/any"

Statement = Mapping[str, Any]


class Credentials(NamedTuple):
    access_key: str
    secret_key: str
    session_token: str | None = None


def client(service: str, address: str, credentials: Credentials, ca: Path | None = None, **options: str) -> Any:
    """Does not retry, and leaves the validation of parameters to the server. With `ca`, it uses TLS."""
    config = Config(
        parameter_validation=False,
        retries={"total_max_attempts": 1},
        proxies={},
        signature_version="s3v4" if service == "s3" else "v4",
        **options,
    )
    return boto3.client(
        service,
        endpoint_url=f"{'https' if ca else 'http'}://{address}",
        verify=str(ca) if ca else None,
        region_name="us-east-1",
        aws_access_key_id=credentials.access_key,
        aws_secret_access_key=credentials.secret_key,
        aws_session_token=credentials.session_token,
        config=config,
    )


def md5_client(address: str, credentials: Credentials) -> Any:
    """An S3 client that sends Content-MD5, which MinIO requires in places, and no checksum unless asked to."""

    def add_md5(request: Any, **_: object) -> None:
        body = request.data.getvalue() if hasattr(request.data, "getvalue") else request.data
        if request.method in ("PUT", "POST"):
            request.headers["Content-MD5"] = base64.b64encode(hashlib.md5(body or b"").digest()).decode()

    s3 = client("s3", address, credentials, request_checksum_calculation="when_required")
    s3.meta.events.register("before-sign.s3", add_md5)
    return s3


def policy_document(statements: Sequence[Statement]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements}, separators=(",", ":"))


def create_user(iam: Any, name: str) -> Credentials:
    """Creates a user without permissions, and an access key for it."""
    iam.create_user(UserName=name)
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return Credentials(key["AccessKeyId"], key["SecretAccessKey"])


def assume_role(sts: Any, seconds: int, policy: Sequence[Statement] = (), role: str = ROLE_ARN) -> Credentials:
    narrowing = {"Policy": policy_document(policy)} if policy else {}
    response = sts.assume_role(RoleArn=role, RoleSessionName="check", DurationSeconds=seconds, **narrowing)
    issued = response["Credentials"]
    return Credentials(issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"])
