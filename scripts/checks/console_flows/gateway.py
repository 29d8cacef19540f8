"""S3 and IAM without the browser: prepares each flow, and verifies what the page has done."""

import json
from typing import Any
from urllib.parse import quote, unquote, urlencode
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from dulse_process import Admin
from launcher import wait_until
from process import ScriptError
from s3_client import S3
from s3_sample import set_versioning
from servers import request

from . import names

MASTER_KEY = "console-key"
# Changes to users and keys take up to five seconds.
PROPAGATION_S = 15


def parse(body: bytes) -> Element:
    """Without namespaces."""
    root = ElementTree.fromstring(body.strip())
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
    return root


def texts(root: Element, path: str) -> list[str]:
    return [element.text or "" for element in root.iterfind(f".//{path}")]


def leaves(root: Element, path: str = "") -> list[tuple[str, str]]:
    """The path and text of each element without children, in an order that does not depend on the document's."""
    if len(root) == 0:
        return [(path, root.text or "")]
    return sorted(leaf for child in root for leaf in leaves(child, f"{path}/{child.tag}".lstrip("/")))


def allow(action: str | list[str], resource: str, **others: Any) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": action, "Resource": resource, **others}


def policy_of(*statements: dict[str, Any]) -> dict[str, Any]:
    return {"Version": "2012-10-17", "Statement": list(statements)}


class Gateway:
    """An administrator's client."""

    def __init__(self, s3: S3, admin: Admin) -> None:
        self.s3, self.admin = s3, admin
        self.verified = 0

    def expect(self, what: str, found: object, expected: object) -> None:
        if found != expected:
            raise ScriptError(f"{what}: expected {str(expected)[:1500]}, found {str(found)[:1500]}")
        self.verified += 1

    def expect_status(self, what: str, client: S3, method: str, path: str, status: int) -> None:
        """Waits for it, since a gateway caches keys."""
        wait_until(f"{what}: status {status}", lambda: client.call(method, path)[0] == status, PROPAGATION_S)
        self.verified += 1

    def call(
        self, method: str, path: str, query: str = "", body: bytes = b"", headers: dict[str, str] | None = None
    ) -> tuple[Any, bytes]:
        """The headers and body of a request that must succeed."""
        status, received, content = self.s3.call(method, path, body, headers, query, timeout=600)
        if status >= 300:
            raise ScriptError(f"{method} {path[:80]}?{query[:80]}: {status} {content[:500]!r}")
        return received, content

    def status(self, path: str, query: str = "") -> int:
        return int(self.s3.call("GET", path, query=query)[0])

    def anonymous_status(self, path: str) -> int:
        return int(request(self.s3.address, "GET", "/" + quote(path), tls=self.s3.tls)[0])

    def read(self, path: str, query: str = "") -> bytes:
        return self.call("GET", path, query)[1]

    def xml(self, path: str, query: str) -> Element:
        return parse(self.read(path, query))

    def put(self, path: str, body: bytes = b"content", headers: dict[str, str] | None = None) -> str:
        """Returns the version ID."""
        return str(self.call("PUT", path, body=body, headers=headers)[0].get("x-amz-version-id", "null"))

    def configure(self, bucket: str, setting: str, document: str) -> None:
        self.call("PUT", bucket, setting, document.encode())

    def create_bucket(self, is_versioned: bool = False) -> str:
        bucket = names.bucket_name()
        self.call("PUT", bucket)
        if is_versioned:
            set_versioning(self.s3, bucket)
        return bucket

    def keys(self, bucket: str) -> list[str]:
        return sorted(self.s3.keys(bucket))

    def versions(self, bucket: str, kind: str = "Version") -> list[tuple[str, str]]:
        """Key and version ID of each Version or DeleteMarker on the first page."""
        entries = self.xml(bucket, "versions&encoding-type=url").iterfind(kind)
        return [(unquote(entry.findtext("Key", "")), entry.findtext("VersionId", "")) for entry in entries]

    def iam(self, action: str, **parameters: str) -> Element:
        return parse(self.call("POST", "", urlencode({"Action": action, **parameters}, quote_via=quote))[1])

    def client(self, access_key: str, secret_key: str) -> S3:
        return S3(self.s3.address, access_key, secret_key, self.s3.tls)

    def create_user(self, *statements: dict[str, Any]) -> tuple[str, S3]:
        """A user with the policy `initial` and one key."""
        user = names.iam_name()
        self.iam("CreateUser", UserName=user)
        document = json.dumps(policy_of(*statements))
        self.iam("PutUserPolicy", UserName=user, PolicyName="initial", PolicyDocument=document)
        key = self.iam("CreateAccessKey", UserName=user)
        return user, self._when_known(texts(key, "AccessKeyId")[0], texts(key, "SecretAccessKey")[0])

    def create_read_only_key(self) -> S3:
        """A key with the built-in permission `*:read`."""
        key = self.admin.rows("s3", "key", "add", "--bucket=*")[0]
        return self._when_known(key["access_key"], key["secret_key"])

    def _when_known(self, access_key: str, secret_key: str) -> S3:
        client = self.client(access_key, secret_key)
        wait_until("a new key is known", lambda: b"InvalidAccessKeyId" not in client.call("GET", "")[2], PROPAGATION_S)
        return client
