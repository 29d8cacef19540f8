"""Sends a request of a scenario, and reads the server's decision from the response."""

import base64
import hashlib
from urllib.parse import urlencode

from scenario import BUCKET, DELETE_BATCH, HEAD, PUT, PUT_TAGS, Request

import servers
from aws_clients import Credentials
from s3_client import S3

ALLOWED, DENIED = "allowed", "denied"


def send(address: str, credentials: Credentials | None, request: Request, version_id: str) -> str:
    """Returns ALLOWED, DENIED, or a description of any other response."""
    operation, body = request.operation, _body(request)
    path = f"{BUCKET}/{request.key}" if request.key and operation is not DELETE_BATCH else BUCKET
    parameters = {**request.query, "versionId": version_id} if operation.names_version else request.query
    query = "&".join(filter(None, (operation.subresource, urlencode(parameters))))
    headers = _headers(request, body)
    if credentials is None:
        target = f"/{path}?{query}" if query else f"/{path}"
        status, _, content = servers.request(address, operation.method, target, body, headers)
    else:
        if credentials.session_token:
            headers["x-amz-security-token"] = credentials.session_token
        signer = S3(address, credentials.access_key, credentials.secret_key)
        status, _, content = signer.call(operation.method, path, body, headers, query)
    if 200 <= status < 300 and b"<Error>" not in content:
        return ALLOWED
    # DeleteObjects reports a denied key with status 200, and the response to a HEAD has no body.
    if b"<Code>AccessDenied</Code>" in content or (operation is HEAD and status == 403):
        return DENIED
    return f"status {status} {content[:300]!r}"


def _body(request: Request) -> bytes:
    if request.operation is PUT_TAGS:
        tags = "".join(f"<Tag><Key>{name}</Key><Value>{value}</Value></Tag>" for name, value in request.tags.items())
        return f"<Tagging><TagSet>{tags}</TagSet></Tagging>".encode()
    if request.operation is DELETE_BATCH:
        return f"<Delete><Object><Key>{request.key}</Key></Object></Delete>".encode()
    return b"new" if request.operation is PUT else b""


def _headers(request: Request, body: bytes) -> dict[str, str]:
    headers = dict(request.headers)
    if body:
        headers["Content-MD5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
    if request.operation is PUT and request.tags:
        headers["x-amz-tagging"] = urlencode(request.tags)
    if request.copy_source:
        headers["x-amz-copy-source"] = f"/{BUCKET}/{request.copy_source}"
    return headers
