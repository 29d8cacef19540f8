"""Sends a request to one server. What the servers choose freely, such as version ids, is written as `@name@`."""

import base64
import hashlib
import re
from dataclasses import dataclass, field
from enum import Enum
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

import servers
from process import ScriptError
from s3_client import S3
from s3_endpoints import ACCESS_KEY, SECRET_KEY

SYMBOL = re.compile(r"@[a-z0-9-]+@")
ABSENT_VERSION = "@absent-version@"


class Caller(Enum):
    ROOT = (ACCESS_KEY, SECRET_KEY)
    WRONG_SECRET = (ACCESS_KEY, "another-secret-key")
    UNKNOWN_KEY = ("another-access-key", SECRET_KEY)
    ANONYMOUS = ("", "")


@dataclass(frozen=True)
class Request:
    """`case` begins with the operation. `creates` is the symbol for the id or token in the response."""

    case: str
    method: str
    path: str
    query: dict[str, str] = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    caller: Caller = Caller.ROOT
    creates: str = ""

    @property
    def is_write(self) -> bool:
        return self.method not in ("GET", "HEAD")

    def __str__(self) -> str:
        return f"{self.method} /{self.path[:80]} {self.query} {self.headers} {self.body[:200]!r}"[:600]


@dataclass(frozen=True)
class Response:
    """With symbols in place of the server's own ids."""

    status: int
    headers: dict[str, str]
    body: bytes
    xml: ElementTree.Element | None

    @property
    def code(self) -> str:
        return "" if self.xml is None else self.xml.findtext("Code", "")


def content_md5(body: bytes) -> str:
    return base64.b64encode(hashlib.md5(body).digest()).decode()


class Subject:
    def __init__(self, port: int, absent_version: str) -> None:
        self.address = f"127.0.0.1:{port}"
        self.values = {ABSENT_VERSION: absent_version}
        self.symbols = {absent_version: ABSENT_VERSION}

    def can_send(self, request: Request) -> bool:
        """False if it refers to the result of a request that had none."""
        texts = (*request.query.values(), *request.headers.values(), request.body.decode("latin-1"))
        return all(symbol in self.values for text in texts for symbol in SYMBOL.findall(text))

    def send(self, request: Request) -> Response:
        query = urlencode({name: self._resolve(value) for name, value in request.query.items()}, quote_via=quote)
        headers = {name: self._resolve(value) for name, value in request.headers.items()}
        body = self._resolve(request.body.decode("latin-1")).encode("latin-1")
        if body.startswith(b"<"):
            headers.setdefault("content-md5", content_md5(body))
        if request.caller is Caller.ANONYMOUS:
            target = f"/{quote(request.path)}?{query}"
            status, received, content = servers.request(self.address, request.method, target, body, headers)
        else:
            signer = S3(self.address, *request.caller.value)
            status, received, content = signer.call(request.method, request.path, body, headers, query)
        headers = {name.lower(): ", ".join(received.get_all(name)) for name in received}
        xml = _parse(content, request) if content.startswith(b"<") else None
        if request.creates and status < 300:
            self._learn(request.creates, headers, xml)
        for element in () if xml is None else xml.iter():
            element.text = self.symbols.get(element.text or "", element.text)
        return Response(status, {name: self.symbols.get(text, text) for name, text in headers.items()}, content, xml)

    def _resolve(self, text: str) -> str:
        return SYMBOL.sub(lambda symbol: self.values[symbol[0]], text)

    def _learn(self, symbol: str, headers: dict[str, str], xml: ElementTree.Element | None) -> None:
        names = ("UploadId", "NextContinuationToken", "DeleteMarkerVersionId")
        in_body = [] if xml is None else [xml.findtext(f".//{{*}}{name}") for name in names]
        value = next(filter(None, (headers.get("x-amz-version-id"), *in_body)), None)
        if value and value != "null":
            self.values[symbol] = value
            # A token can be the text of a key.
            if not symbol.startswith("@token"):
                self.symbols.setdefault(value, symbol)


def _parse(content: bytes, request: Request) -> ElementTree.Element:
    try:
        return ElementTree.fromstring(content)
    except ElementTree.ParseError as error:
        raise ScriptError(f"invalid XML in the response to {request}: {error}: {content[:300]!r}") from error
