"""Files that are uploaded once, by fid or through S3, with a record of every acknowledged upload and delete.

Any number of threads may use one ledger. Each read is checked against it.
"""

import enum
import hashlib
import http.client
import json
import math
import random
import threading
import time
import urllib.parse
import uuid
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Protocol

import http_requests
from background import Background
from launcher import wait_until
from process import ScriptError
from s3_client import S3
from servers import request

REQUEST_LIMIT_S = 30
# Longer than an election followed by the default repair delay, on a busy machine.
RETRY_LIMIT_S = 45
THREADS = 4


class RequestFailed(ScriptError):
    """A request was refused or got no response. It may work later."""


class NotFound(Exception):
    """A server says that there is no such file. The message names the request."""


class Violation(Exception):
    """A response contradicts what was acknowledged. It is no ScriptError, so that nothing retries it."""


class Api(Protocol):
    """Each method raises RequestFailed unless it gets a definite result, and NotFound for a 404."""

    label: str

    def upload(self, body: bytes) -> str:
        """Returns the file's name."""

    def read(self, name: str) -> bytes: ...

    def delete(self, name: str) -> None: ...


class FidApi:
    """Uploads to `/submit`. Reads and deletes go to the volume server to which a master redirects."""

    def __init__(self, masters: Callable[[], Sequence[str]], query: str = "", limit_s: float = REQUEST_LIMIT_S) -> None:
        self.masters, self.query, self.limit_s = masters, query, limit_s
        self.label = "fid"

    def upload(self, body: bytes) -> str:
        form = http_requests.form(f"/submit?{self.query}", http_requests.file("file.bin", body))
        _, _, response = self._send(self._master(), "POST", form.path, (201,), form.body, form.headers)
        return str(json.loads(response)["fid"])

    def read(self, name: str) -> bytes:
        return self._send_to_holder("GET", name, 200)

    def delete(self, name: str) -> None:
        self._send_to_holder("DELETE", name, 202)

    def _master(self) -> str:
        if not (masters := self.masters()):
            raise RequestFailed("no master is running")
        return random.choice(masters)

    def _send_to_holder(self, method: str, fid: str, success: int) -> bytes:
        master = self._master()
        status, location, body = self._send(master, "GET", f"/{fid}", (307, 404))
        if status == 404:
            raise NotFound(f"the lookup at master {master} returns 404 {body!r}")
        server = urllib.parse.urlsplit(location).netloc
        status, _, body = self._send(server, method, f"/{fid}", (success, 404))
        if status == 404 and b"volume_not_found" in body:
            raise RequestFailed(f"{method} {fid}: the volume has left {server}")
        if status == 404:
            raise NotFound(f"{method} at {server} returns 404 {body!r}")
        return body

    def _send(
        self, address: str, method: str, path: str, expected: Sequence[int], body: object = None, headers: object = None
    ) -> tuple[int, str, bytes]:
        """The status, Location and body of the response."""
        try:
            status, returned, text = request(address, method, path, body, headers, self.limit_s)
        except (OSError, http.client.HTTPException) as error:
            raise RequestFailed(f"{method} {address}{path}: {error!r}") from None
        if status not in expected:
            raise RequestFailed(f"{method} {address}{path}: {status} {text[:400].decode(errors='replace')}")
        return status, returned.get("Location", ""), text


class S3Api:
    """Objects with unique keys in one bucket."""

    def __init__(self, gateways: Callable[[], Sequence[S3]], bucket: str) -> None:
        self.gateways, self.bucket = gateways, bucket
        self.label = "S3"

    def create_bucket(self) -> None:
        retry(lambda: self._send("PUT", self.bucket, (200, 409)))

    def upload(self, body: bytes) -> str:
        name = f"{self.bucket}/{uuid.uuid4().hex}"
        self._send("PUT", name, (200,), body)
        return name

    def read(self, name: str) -> bytes:
        status, _, body = self._send("GET", name, (200, 404))
        if status == 404:
            raise NotFound(f"S3 GET returns 404 {body!r}")
        return body

    def delete(self, name: str) -> None:
        self._send("DELETE", name, (204,))

    def _send(self, method: str, target: str, expected: Sequence[int], body: bytes = b"") -> tuple[int, Any, bytes]:
        if not (gateways := self.gateways()):
            raise RequestFailed("no gateway is running")
        gateway, (path, _, query) = random.choice(gateways), target.partition("?")
        try:
            status, headers, text = gateway.call(method, path, body, query=query, timeout=REQUEST_LIMIT_S)
        except OSError as error:
            raise RequestFailed(f"S3 {method} {gateway.address}/{path}: {error!r}") from None
        if status not in expected:
            cause = text[:400].decode(errors="replace")
            raise RequestFailed(f"S3 {method} {gateway.address}/{path}: {status} {cause}")
        return status, headers, text


def retry[T](action: Callable[[], T]) -> T:
    """Repeats a request as a patient client does."""
    return wait_until("a request succeeds", lambda: [action()], RETRY_LIMIT_S)[0]


class State(enum.Enum):
    STORED = enum.auto()
    # Either result of a read is right, for example after a delete that was not acknowledged.
    UNKNOWN = enum.auto()
    DELETED = enum.auto()


@dataclass
class File:
    api: Api
    name: str
    size_bytes: int
    digest: bytes
    # When the upload and the delete were acknowledged.
    stored_at: float = field(default_factory=time.time)
    deleted_at: float = math.inf
    state: State = State.STORED
    delete_attempts: int = 0


class Ledger:
    def __init__(self) -> None:
        self.files: list[File] = []
        self.lock = threading.Lock()

    def stored(self) -> list[File]:
        return [file for file in self.files.copy() if file.state is State.STORED]

    def upload(self, api: Api, size_bytes: int) -> File:
        body = random.randbytes(size_bytes)
        if size_bytes <= 64 << 10 and random.random() < 0.5:
            # These are compressed. Larger files are not, because some checks fill disks with them.
            body = body.hex()[:size_bytes].encode()
        file = File(api, api.upload(body), size_bytes, hashlib.sha256(body).digest())
        self.files.append(file)
        return file

    def read(self, file: File) -> bool:
        """Returns whether the file exists."""
        was_deleted = file.state is State.DELETED
        try:
            body = file.api.read(file.name)
        except NotFound as response:
            if file.state is State.STORED:
                raise Violation(f"{file.name} is lost: its upload was acknowledged, but {response}") from None
            return False
        if was_deleted:
            raise Violation(f"{file.name} is back: its delete was acknowledged, but a read returns it")
        if hashlib.sha256(body).digest() != file.digest:
            raise Violation(f"{file.name} has changed: a read returns {len(body)} other bytes")
        return True

    def delete(self, file: File) -> None:
        with self.lock:
            if file.state is State.STORED:
                file.state = State.UNKNOWN
            file.delete_attempts += 1
        try:
            file.api.delete(file.name)
        except NotFound as response:
            # Otherwise another attempt may have deleted it.
            if file.delete_attempts == 1:
                raise Violation(f"{file.name} is lost: it was never deleted, but {response}") from None
        file.state, file.deleted_at = State.DELETED, time.time()

    def read_all(self) -> int:
        """Reads every file, the deleted ones too. Returns their number."""
        files = self.files.copy()
        _with_retries(self.read, files)
        return len(files)

    def store(self, api: Api, sizes: Iterable[int]) -> None:
        """Uploads a file of each size, with retries."""
        _with_retries(partial(self.upload, api), sizes)


def _with_retries[T](action: Callable[[T], object], items: Iterable[T]) -> None:
    pool = ThreadPoolExecutor(THREADS)
    try:
        list(pool.map(lambda item: retry(lambda: action(item)), items))
    finally:
        pool.shutdown(cancel_futures=True)


class BackgroundLoad(Background):
    """While the context is open, one client for each API uploads small files, reads any, and deletes its own."""

    def __init__(self, ledger: Ledger, apis: Sequence[Api], pause_s: float, sizes: Sequence[int] = (1000,)) -> None:
        super().__init__(pause_s, *(partial(self._request, api, []) for api in apis))
        self.ledger, self.sizes = ledger, sizes
        self.succeeded: list[str] = []
        self.failed: list[str] = []

    def summary(self) -> str:
        counts = ", ".join(f"{self.succeeded.count(kind)} {kind}s" for kind in ("upload", "read", "delete"))
        return f"{counts}; {len(self.failed)} requests failed"

    def _request(self, api: Api, own: list[File]) -> None:
        kind = random.choice(("upload", "upload", "read", "read", "delete")) if own else "upload"
        try:
            if kind == "upload":
                own.append(self.ledger.upload(api, random.choice(self.sizes)))
            elif kind == "read":
                self.ledger.read(random.choice(self.ledger.files))
            else:
                self.ledger.delete(own.pop(random.randrange(len(own))))
            self.succeeded.append(kind)
        except RequestFailed as error:
            self.failed.append(str(error))
