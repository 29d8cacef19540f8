"""Calls one gateway through botocore, and dumps the state of a bucket."""

import base64
import hashlib
import json
import os
from collections.abc import Callable
from typing import Any
from urllib.parse import quote
from xml.etree import ElementTree

import botocore.session
from botocore import httpchecksum, xform_name
from botocore.config import Config
from botocore.exceptions import ClientError

from process import ScriptError
from s3_client import S3
from s3_endpoints import ACCESS_KEY, SECRET_KEY
from servers import request
from shapes import Params

BUCKET_SUBRESOURCES = (
    *("acl", "cors", "encryption", "lifecycle", "object-lock", "ownershipControls", "policy", "publicAccessBlock"),
    *("notification", "replication", "tagging", "uploads", "versioning", "versions", "website"),
)
OTHER_USER = "other-user"
CUSTOMER_KEY, OTHER_CUSTOMER_KEY = b"k" * 32, b"o" * 32
VOLATILE_HEADERS = ("date", "x-amz-request-id", "x-amz-id-2", "x-request-id")


class Mismatch(Exception):
    """The gateway does not behave as classified."""


class Refused(Mismatch):
    def __init__(self, operation: str, status: int, error: Params) -> None:
        self.status, self.code = status, error.get("Code", "")
        super().__init__(f"{operation} returned {status} {self.code}: {error.get('Message')}")


def checksum(algorithm: str, data: bytes) -> str:
    digest = hashlib.md5() if algorithm == "MD5" else httpchecksum._CHECKSUM_CLS[algorithm.lower()]()
    digest.update(data)
    return base64.b64encode(digest.digest()).decode()


def customer_key(key: bytes, prefix: str = "") -> Params:
    """The three members of SSE-C."""
    values = {"Algorithm": "AES256", "Key": base64.b64encode(key).decode(), "KeyMD5": checksum("MD5", key)}
    return {f"{prefix}SSECustomer{name}": value for name, value in values.items()}


class Gateway:
    def __init__(self, port: int, add_s3_target: Callable[[str], None]) -> None:
        self.add_s3_target = add_s3_target
        os.environ.pop("AWS_PROFILE", None)
        os.environ.update(AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)
        self.endpoint = f"http://127.0.0.1:{port}"
        self.raw = S3(f"127.0.0.1:{port}", ACCESS_KEY, SECRET_KEY)
        config = Config(
            inject_host_prefix=False,
            parameter_validation=False,
            proxies={},
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
            retries={"total_max_attempts": 1},
        )
        session = botocore.session.get_session()
        session.set_credentials(ACCESS_KEY, SECRET_KEY)
        self.client = session.create_client("s3", "us-east-1", endpoint_url=self.endpoint, config=config)
        self.client.meta.events.register("before-sign.s3", self._finish_request)
        self.model = self.client.meta.service_model
        self._digests: Params = {}
        self._corrupt = False
        iam = session.create_client("iam", "us-east-1", endpoint_url=self.endpoint, config=config)
        self.other_user = self._create_uploader(iam)

    def _create_uploader(self, iam: Any) -> S3:
        statement = {"Effect": "Allow", "Action": "s3:PutObject", "Resource": "*"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        iam.create_user(UserName=OTHER_USER)
        iam.put_user_policy(UserName=OTHER_USER, PolicyName="upload", PolicyDocument=policy)
        key = iam.create_access_key(UserName=OTHER_USER)["AccessKey"]
        return S3(self.raw.address, key["AccessKeyId"], key["SecretAccessKey"])

    def allows(self, user: str | None, method: str, target: str, headers: dict[str, str] | None = None) -> bool:
        """Sends a request without a body, as OTHER_USER or, for None, anonymously."""
        path, _, query = target.partition("?")
        if user:
            status, _, body = self.other_user.call(method, path, headers=headers, query=query)
        else:
            status, _, body = request(self.raw.address, method, f"/{target}", headers=headers)
        if status not in (200, 403):
            raise Mismatch(f"{method} /{target} returned {status} {body!r}")
        return bool(status == 200)

    def call(self, operation: str, params: Params, corrupt: bool = False) -> Params:
        """ContentMD5 and ChecksumAlgorithm get the digest of the serialized body, or with `corrupt` a wrong one."""
        params = dict(params)
        computed = ("ContentMD5", self.model.operation_model(operation).http_checksum.get("requestAlgorithmMember"))
        self._digests = {name: params.pop(name) for name in computed if name in params}
        self._corrupt = corrupt
        try:
            response: Params = getattr(self.client, xform_name(operation))(**params)
        except ClientError as error:
            status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            raise Refused(operation, status, error.response["Error"]) from None
        if response.get("Errors"):
            raise Refused(operation, 200, response["Errors"][0])
        if "Body" in response:
            response["Body"] = response["Body"].read()
        return response

    def _finish_request(self, request: Any, **_: Any) -> None:
        if not request.url.startswith(f"{self.endpoint}/"):
            raise ScriptError(f"botocore chose another endpoint: {request.url}")
        if not self._digests:
            return
        body = request.data.getvalue() if hasattr(request.data, "getvalue") else request.body or b""
        body += b"x" if self._corrupt else b""
        del request.headers["x-amz-checksum-crc32"], request.headers["x-amz-sdk-checksum-algorithm"]
        if "ContentMD5" in self._digests:
            request.headers["Content-MD5"] = checksum("MD5", body)
        if algorithm := self._digests.get("ChecksumAlgorithm"):
            request.headers["x-amz-sdk-checksum-algorithm"] = algorithm
            request.headers[f"x-amz-checksum-{algorithm.lower()}"] = checksum(algorithm, body)

    def dump(self, bucket: str) -> dict[str, Any]:
        """The bucket's configurations, its uploads' parts, and each version's data, headers, tags and ACL."""
        state: dict[str, Any] = {}
        names = (f"x-amz-server-side-encryption-customer-{name}" for name in ("algorithm", "key", "key-md5"))
        key_headers = dict(zip(names, customer_key(CUSTOMER_KEY).values(), strict=True))

        def read(path: str, query: str) -> bytes:
            status, headers, body = self.raw.call("GET", path, query=query)
            if status == 400 and "/" in path:
                status, headers, body = self.raw.call("GET", path, query=query, headers=key_headers)
            if status not in (200, 404) and b"NotFoundError</Code>" not in body:
                raise Mismatch(f"state dump: GET /{path}?{query} returned {status} {body!r}")
            stable = sorted(header for header in headers.items() if header[0].lower() not in VOLATILE_HEADERS)
            state[f"{path}?{query}"] = (stable, body) if status == 200 else None
            return bytes(body)

        documents = {name: read(bucket, name) for name in BUCKET_SUBRESOURCES}
        for version in ElementTree.fromstring(documents["versions"]).iterfind("{*}Version"):
            query = "versionId=" + quote(version.findtext("{*}VersionId", ""))
            for subresource in ("", "&acl", "&tagging"):
                read(f"{bucket}/{version.findtext('{*}Key')}", query + subresource)
        for upload in ElementTree.fromstring(documents["uploads"]).iterfind("{*}Upload"):
            read(f"{bucket}/{upload.findtext('{*}Key')}", "uploadId=" + quote(upload.findtext("{*}UploadId", "")))
        return state
