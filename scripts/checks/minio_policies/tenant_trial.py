"""Sends one tenant's probes to one store, and reads the decisions from the responses."""

import re
from collections.abc import Mapping

from connection import ALLOWED, DENIED, ROOT, Connection, Response, content_md5
from tenant_probes import ANONYMOUS_PROBES, CONTENT, DATA, FIXTURES, Probe
from tenants import PLACEHOLDER

from aws_clients import Credentials
from process import ScriptError

REFUSALS = ("AccessDenied", "InvalidAccessKeyId", "BucketAlreadyExists")


class Trial:
    def __init__(self, connection: Connection, name: str) -> None:
        self.connection, self.name = connection, name
        # By target.
        self.created: dict[str, Response] = {}
        self.first_parts: dict[str, Response] = {}

    def decide(self, key: Credentials, probe: Probe) -> str:
        """ALLOWED, DENIED, or a description of any other response."""
        try:
            response = self._send(key, probe)
        except OSError as error:
            raise ScriptError(f"{probe.name} of {self.name} at {self.connection.address}: {error}") from None
        decision = response.decision(REFUSALS)
        if decision == ALLOWED:
            return ALLOWED if self._named(probe.shows) in " ".join([*response.headers, response.body]) else DENIED
        if decision == DENIED or (response.status == 404 and probe in ANONYMOUS_PROBES):
            return DENIED
        return ALLOWED if {str(response.status), response.element("Code")} & set(probe.errors.split()) else decision

    def as_root(self, method: str, target: str, headers: Mapping[str, str] = {}, body: str = "") -> Response:
        response = self.connection.send(ROOT, method, self._named(target), headers, body.encode())
        if response.status >= 300:
            raise ScriptError(f"root's {method} {self._named(target)} at {self.connection.address}: {response}")
        return response

    def keys(self) -> set[str]:
        """Of the objects in the imported bucket."""
        return set(re.findall("<Key>(.*?)</Key>", self.as_root("GET", DATA).body))

    def _named(self, text: str) -> str:
        return PLACEHOLDER.sub(self.name, text)

    def _send(self, key: Credentials, probe: Probe) -> Response:
        values = self._provide(probe.needs) if probe.needs else {}

        def filled(text: str) -> str:
            text = self._named(text)
            for placeholder, value in values.items():
                text = text.replace(placeholder, value)
            return text

        method, target = probe.request.split(" ")
        headers = {name: filled(value) for name, value in probe.headers.items()}
        if probe.operation == "PostObject":
            return self.connection.post_upload(key, filled(target), headers)
        body = filled(probe.body).encode()
        response = self.connection.send(key, method, filled(target), headers | content_md5(body), body)
        if method in ("PUT", "POST") and response.status == 200:
            self.created[target] = response
        return response

    def _provide(self, target: str) -> dict[str, str]:
        """Returns the values of the placeholders. An upload gets one part."""
        path, is_upload = target.partition("?")[0], target.endswith("?uploads")
        if target not in self.created:
            headers = {name: value for word in FIXTURES if word in path for name, value in FIXTURES[word].items()}
            body = CONTENT if "/" in path and not is_upload else ""
            self.created[target] = self.as_root("POST" if is_upload else "PUT", target, headers, body)
        created = self.created[target]
        if not is_upload:
            return {"VERSION": created.headers.get("x-amz-version-id", ""), "ETAG": created.headers.get("etag", "")}
        upload = created.element("UploadId")
        if target not in self.first_parts:
            self.first_parts[target] = self.as_root("PUT", f"{path}?uploadId={upload}&partNumber=1", body=CONTENT)
        return {"ETAG": self.first_parts[target].headers["etag"], "UPLOAD": upload}
