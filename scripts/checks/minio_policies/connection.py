"""One keep-alive connection for the requests of many callers, and the decision that a response shows."""

import base64
import functools
import hashlib
import hmac
import http.client
import json
import re
import time
from collections.abc import Collection, Mapping
from typing import NamedTuple
from urllib.parse import parse_qsl, quote, urlencode

from aws_clients import Credentials
from s3_client import REGION
from s3_endpoints import ACCESS_KEY, SECRET_KEY

ALGORITHM, BOUNDARY = "AWS4-HMAC-SHA256", "form-boundary"
ALLOWED, DENIED = "allowed", "denied"
ROOT, ANONYMOUS = Credentials(ACCESS_KEY, SECRET_KEY), Credentials("", "")
# Well below the time after which a store closes an idle connection.
MAX_IDLE_S = 1


class Response(NamedTuple):
    status: int
    headers: dict[str, str]
    body: str

    def element(self, name: str) -> str:
        found = re.search(f"<{name}>(.*?)</{name}>", self.body)
        return found[1] if found else ""

    def decision(self, refusals: Collection[str] = ("AccessDenied",)) -> str:
        """ALLOWED, DENIED, or a description of any other response."""
        # DeleteObjects reports errors with status 200, and the response to a HEAD has no body.
        code = self.element("Code")
        if self.status < 300 and not code:
            return ALLOWED
        if code in refusals or (self.status == 403 and not code):
            return DENIED
        return str(self)

    def __str__(self) -> str:
        return f"{self.status} {self.element('Code')} {self.element('Message') or self.body[:300]}"


def days_from_now(days: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + days * 86_400))


class Connection:
    def __init__(self, address: str) -> None:
        self.address, self.http = address, http.client.HTTPConnection(address, timeout=300)
        self.was_refused = False
        self.used_at = time.monotonic()

    def send(
        self, key: Credentials, method: str, target: str, headers: Mapping[str, str] = {}, body: bytes = b""
    ) -> Response:
        """`target` has no leading slash, and a path that needs no escapes."""
        path, _, query = target.partition("?")
        query = urlencode(sorted(parse_qsl(query, keep_blank_values=True)), quote_via=quote)
        sent = {name.lower(): value for name, value in headers.items()} | {"host": self.address}
        if key != ANONYMOUS:
            sent = _signed(key, f"{method}\n/{path}\n{query}", sent, body)
        target = f"/{path}?{query}".removesuffix("?")
        if time.monotonic() - self.used_at > MAX_IDLE_S:
            self.http.close()
        try:
            response = self._exchange(method, target, sent, body)
        except ConnectionError:
            # After some refusals, MinIO closes the connection without saying so.
            if not self.was_refused:
                raise
            self.http.close()
            response = self._exchange(method, target, sent, body)
        self.was_refused = response.status >= 400
        self.used_at = time.monotonic()
        return response

    def _exchange(self, method: str, target: str, headers: Mapping[str, str], body: bytes) -> Response:
        # An access key may be any UTF-8, and http.client would send Latin-1.
        self.http.request(method, target, body or None, {name: value.encode() for name, value in headers.items()})
        response = self.http.getresponse()
        content = response.read().decode(errors="replace")
        return Response(response.status, {name.lower(): value for name, value in response.getheaders()}, content)

    def post_upload(self, key: Credentials, path: str, more_fields: Mapping[str, str]) -> Response:
        bucket, _, name = path.partition("/")
        stamp, scope = _stamp_and_scope()
        fields = {"x-amz-algorithm": ALGORITHM, "x-amz-credential": f"{key.access_key}/{scope}", "x-amz-date": stamp}
        fields |= {"key": name, **more_fields}
        conditions = [{"bucket": bucket}, *({field: value} for field, value in fields.items())]
        policy = base64.b64encode(json.dumps({"expiration": days_from_now(1), "conditions": conditions}).encode())
        fields |= {"policy": policy.decode(), "x-amz-signature": _signature(key, scope, policy.decode())}
        parts = [f'name="{field}"\r\n\r\n{value}' for field, value in fields.items()]
        parts.append('name="file"; filename="file"\r\n\r\ncontent')
        body = "".join(f"--{BOUNDARY}\r\nContent-Disposition: form-data; {part}\r\n" for part in parts)
        headers = {"content-type": f"multipart/form-data; boundary={BOUNDARY}"}
        return self.send(ANONYMOUS, "POST", bucket, headers, f"{body}--{BOUNDARY}--\r\n".encode())


def content_md5(body: bytes) -> dict[str, str]:
    return {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()} if body else {}


def _signed(key: Credentials, first_lines: str, headers: dict[str, str], body: bytes) -> dict[str, str]:
    (stamp, scope), digest = _stamp_and_scope(), hashlib.sha256(body).hexdigest()
    headers = headers | {"x-amz-date": stamp, "x-amz-content-sha256": digest}
    headers |= content_md5(body)
    if key.session_token:
        headers["x-amz-security-token"] = key.session_token
    names, lines = ";".join(sorted(headers)), "".join(f"{name}:{headers[name]}\n" for name in sorted(headers))
    request = hashlib.sha256(f"{first_lines}\n{lines}\n{names}\n{digest}".encode()).hexdigest()
    signature = _signature(key, scope, f"{ALGORITHM}\n{stamp}\n{scope}\n{request}")
    credential = f"{key.access_key}/{scope}"
    headers["authorization"] = f"{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}"
    return headers


def _stamp_and_scope() -> tuple[str, str]:
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    return stamp, f"{stamp[:8]}/{REGION}/s3/aws4_request"


def _signature(key: Credentials, scope: str, text: str) -> str:
    return hmac.digest(_signing_key(key.secret_key, scope), text.encode(), "sha256").hex()


@functools.cache
def _signing_key(secret_key: str, scope: str) -> bytes:
    key = f"AWS4{secret_key}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return key
