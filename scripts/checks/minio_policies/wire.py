"""Sends a request of a scenario, and reads the server's decision from the response."""

from urllib.parse import urlencode

from connection import Connection, content_md5
from scenario import BUCKET, DELETE_BATCH, PUT, PUT_TAGS, Request

from aws_clients import Credentials


def send(connection: Connection, credentials: Credentials, request: Request, version_id: str) -> str:
    """Returns ALLOWED, DENIED, or a description of any other response."""
    operation, body = request.operation, _body(request)
    path = f"{BUCKET}/{request.key}" if request.key and operation is not DELETE_BATCH else BUCKET
    parameters = {**request.query, "versionId": version_id} if operation.names_version else request.query
    query = "&".join(filter(None, (operation.subresource, urlencode(parameters))))
    return connection.send(credentials, operation.method, f"{path}?{query}", _headers(request, body), body).decision()


def _body(request: Request) -> bytes:
    if request.operation is PUT_TAGS:
        tags = "".join(f"<Tag><Key>{name}</Key><Value>{value}</Value></Tag>" for name, value in request.tags.items())
        return f"<Tagging><TagSet>{tags}</TagSet></Tagging>".encode()
    if request.operation is DELETE_BATCH:
        return f"<Delete><Object><Key>{request.key}</Key></Object></Delete>".encode()
    return b"new" if request.operation is PUT else b""


def _headers(request: Request, body: bytes) -> dict[str, str]:
    headers = {**request.headers, **content_md5(body)}
    if request.operation is PUT and request.tags:
        headers["x-amz-tagging"] = urlencode(request.tags)
    if request.copy_source:
        headers["x-amz-copy-source"] = f"/{BUCKET}/{request.copy_source}"
    return headers
