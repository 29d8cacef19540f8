"""The ledger of files by fid, with clients that upload each file once. Those can use unique S3 keys as well.

Any number of threads may use one ledger. Each read is checked against it.
"""

import http.client
import json
import random
import time
import urllib.parse
import uuid
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Protocol

import http_requests
from background import Background
from launcher import wait_until
from ledger import Entry, Violation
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


class File(Entry):
    """`body` is that of an acknowledged upload. Only a file whose requests the ledger sends needs an `api`."""

    def __init__(self, name: str, body: bytes | None = None, api: Api | None = None) -> None:
        super().__init__(name, body)
        self.api, self.uploaded = api, self.acknowledged
        # When the upload, or else the delete, was acknowledged.
        self.changed_at = time.time()

    @property
    def volume(self) -> int:
        return int(self.name.split(",")[0])

    def doubt(self) -> None:
        """A read may return what was uploaded, or nothing, until the file is settled."""
        self.unknown += [self.uploaded, None]


class Ledger[F: File = File]:
    def __init__(self) -> None:
        self.files: list[F] = []

    def stored(self) -> list[F]:
        return [file for file in self.files.copy() if None not in file.possible()]

    def upload(self: Ledger[File], api: Api, size_bytes: int) -> File:
        body = random.randbytes(size_bytes)
        if size_bytes <= 64 << 10 and random.random() < 0.5:
            # These are compressed. Larger files are not, because some checks fill disks with them.
            body = body.hex()[:size_bytes].encode()
        file = File(api.upload(body), body, api)
        self.files.append(file)
        return file

    def read(self, file: F, api: Api | None = None) -> bool:
        """Returns whether the file exists. By default it reads through the file's own API."""
        api, earlier = api or file.api, file.possible()
        assert api is not None
        try:
            body, source = api.read(file.name), f"a read by {api.label}"
        except NotFound as response:
            body, source = None, str(response)
        return file.check(body, source, earlier) is not None

    def delete(self, file: F) -> None:
        assert file.api is not None
        # Otherwise another attempt may have deleted it.
        must_exist = None not in file.possible()
        file.begin(None)
        try:
            file.api.delete(file.name)
        except NotFound as response:
            if must_exist:
                raise Violation(f"{file.name} is lost: it was never deleted, but {response}") from None
        file.settle(None)
        file.changed_at = time.time()

    def read_all(self) -> int:
        """Reads every file, the deleted ones too. Returns their number."""
        files = self.files.copy()
        _with_retries(self.read, files)
        return len(files)

    def store(self: Ledger[File], api: Api, sizes: Iterable[int]) -> None:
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
