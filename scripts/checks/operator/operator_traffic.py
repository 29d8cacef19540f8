"""Clients that keep using the fid API and S3, never retry, and record how each request has ended."""

import json
import os
import re
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from functools import partial
from random import Random

from operator_ledger import FILE_BYTES, File, Response, send
from operator_nodes import Node
from operator_site import Site

from dulse_process import S3_PORT
from ledger import Entry
from s3_client import S3
from s3_endpoints import ACCESS_KEY, SECRET_KEY

BUCKET = "traffic"
GATEWAY_FLAGS = {"s3-access-key": ACCESS_KEY, "DULSE_S3_SECRET_KEY": SECRET_KEY, "s3-buckets": BUCKET}
# A request that gets no response for so long has failed.
PATIENCE_S = 30
# Each client has one request at a time, so the load falls on a busy machine. One that waits hides no other's failure.
CLIENTS = 4
MEAN_PAUSE_S = 1.6
MAX_REQUESTS = 64
OTHER_BYTES = "other bytes"
SMALL_OBJECT_BYTES = 4000
PIECE_BYTES = 256 << 10
SHOWN_ERROR_BYTES = 1000


@dataclass(frozen=True)
class Request:
    name: str
    target: Node
    stores_data: bool
    began: float
    ended: float
    failure: str | None

    @property
    def is_wrong(self) -> bool:
        """Whether it got other bytes, or was told that acknowledged data does not exist."""
        return not self.stores_data and (self.failure or "").startswith((OTHER_BYTES, "404"))


class RequestFailed(Exception):
    pass


class Traffic:
    """Runs while the context is open. `is_up` says which servers the clients try, as a load balancer would."""

    def __init__(self, site: Site, is_up: Callable[[Node], bool]) -> None:
        self.site = site
        self.is_up = is_up
        self.objects: list[Entry] = []
        self._files: list[File] = []
        self._random = Random(f"{site.seed} traffic")
        self._pool = ThreadPoolExecutor(MAX_REQUESTS)
        self._requests: list[Future[Request]] = []
        self._is_over = threading.Event()
        self._clients = [threading.Thread(target=self._keep_sending) for _ in range(CLIENTS)]

    def __enter__(self) -> Traffic:
        for client in self._clients:
            client.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        for client in self._clients:
            client.join()
        self._pool.shutdown(wait=False, cancel_futures=True)

    def gateways(self) -> list[Node]:
        return [node for node in self.site.nodes if node.role == "server" and self.is_up(node)]

    def collect(self) -> list[Request]:
        """Waits for the requests that have begun since the last call, and enters their files in the ledger."""
        requests = [self._requests.pop(0).result() for _ in range(len(self._requests))]
        self.update_ledger()
        return requests

    def update_ledger(self) -> None:
        """Enters the files that have been acknowledged since the last call."""
        known = set(self.site.ledger.files)
        new = [file for file in self._files if file not in known]
        self.site.ledger.files += new
        self.site.ledger.uploads += len(new)

    def send_one_of_each(self) -> None:
        for begin in self._small_requests():
            begin()

    def upload_large(self, gateway: Node, size_bytes: int, duration_s: float, is_multipart: bool) -> Future[Request]:
        name = "large S3 multipart upload" if is_multipart else "large S3 PUT"
        upload = partial(self._put_object, gateway, size_bytes, duration_s, is_multipart)
        return self.begin(name, gateway, upload, stores_data=True)

    def read_all_objects(self) -> None:
        for stored in list(self.objects):
            gateway = self._random.choice(self.gateways())
            self.begin("S3 GET", gateway, partial(_read_object, gateway, stored), stores_data=False).result()

    def _keep_sending(self) -> None:
        while not self._is_over.wait(self._random.uniform(0, 2 * MEAN_PAUSE_S)):
            if requests := self._small_requests():
                request = self._random.choice(requests)()
                while not (request.done() or self._is_over.is_set()):
                    wait([request], MEAN_PAUSE_S)

    def _small_requests(self) -> list[Callable[[], Future[Request]]]:
        choose = self._random.choice
        requests: list[Callable[[], Future[Request]]] = []

        def offer(name: str, target: Node, call: Callable[[Node], None], *, stores_data: bool) -> None:
            requests.append(partial(self.begin, name, target, partial(call, target), stores_data=stores_data))

        if masters := list(filter(self.is_up, self.site.masters())):
            offer("/submit", choose(masters), self._submit, stores_data=True)
        if self._files and (servers := list(filter(self.is_up, self.site.volume_servers()))):
            offer("read by fid", choose(servers), partial(_read_file, file=choose(self._files)), stores_data=False)
        if gateways := self.gateways():
            offer("S3 PUT", choose(gateways), self._put_object, stores_data=True)
            if small := list(filter(_is_small, self.objects)):
                offer("S3 GET", choose(gateways), partial(_read_object, stored=choose(small)), stores_data=False)
        return requests

    def begin(self, name: str, target: Node, call: Callable[[], None], *, stores_data: bool) -> Future[Request]:
        """Sends a request, and records it. `call` raises RequestFailed unless the request succeeds."""

        def perform() -> Request:
            began = time.monotonic()
            failure = None
            try:
                call()
            except RequestFailed as error:
                failure = str(error)
            return Request(name, target, stores_data, began, time.monotonic(), failure)

        request = self._pool.submit(perform)
        self._requests.append(request)
        return request

    def _submit(self, master: Node) -> None:
        content = os.urandom(FILE_BYTES)
        response = require_status(call_fid(master.master_address, "POST", "submit", content), 201)
        self._files.append(File(json.loads(response.body)["fid"], content, self.site.promised_replicas))

    def _put_object(
        self, gateway: Node, size_bytes: int = SMALL_OBJECT_BYTES, duration_s: float = 0, is_multipart: bool = False
    ) -> None:
        key = os.urandom(8).hex()
        content = os.urandom(size_bytes)
        put = partial(_call, gateway, "PUT", key, _paced(content, duration_s), size_bytes)
        if is_multipart:
            upload = f"uploadId={_element(_call(gateway, 'POST', key, query='uploads'), 'UploadId')}"
            put(query=f"partNumber=1&{upload}")
            etag = _element(_call(gateway, "GET", key, query=upload), "ETag")
            part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
            parts = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
            # An error can follow the status 200.
            _element(_call(gateway, "POST", key, iter([parts]), len(parts), query=upload), "ETag")
        else:
            put()
        self.objects.append(Entry(key, content))


def _read_file(server: Node, file: File) -> None:
    if not file.allows(require_status(call_fid(server.volume_address, "GET", file.name), 200).body):
        raise RequestFailed(f"{OTHER_BYTES} for {file.name}")


def _is_small(stored: Entry) -> bool:
    return stored.acknowledged is not None and stored.acknowledged.size_bytes == SMALL_OBJECT_BYTES


def _read_object(gateway: Node, stored: Entry) -> None:
    if not stored.allows(_call(gateway, "GET", stored.name).body):
        raise RequestFailed(f"{OTHER_BYTES} for {stored.name}")


def call_fid(address: str, method: str, path: str, body: bytes | None = None) -> Response:
    return send(address, f"/{path}", body, PATIENCE_S, method)


def call_s3(
    gateway: Node, method: str, key: str, body: Iterator[bytes] | None = None, size_bytes: int = 0, query: str = ""
) -> Response:
    client = S3(f"{gateway.machine}:{S3_PORT}", ACCESS_KEY, SECRET_KEY)
    headers = {"content-length": str(size_bytes)}
    try:
        status, _, content = client.call(method, f"{BUCKET}/{key}", body, headers, query, PATIENCE_S)
    except OSError as error:
        raise RequestFailed(f"no response: {error}") from None
    return Response(status, content if status < 300 else re.sub(b"(<[^>]*>)+", b" ", content))


def _call(
    gateway: Node, method: str, key: str, body: Iterator[bytes] | None = None, size_bytes: int = 0, query: str = ""
) -> Response:
    return require_status(call_s3(gateway, method, key, body, size_bytes, query), 200)


def _paced(content: bytes, duration_s: float) -> Iterator[bytes]:
    began = time.monotonic()
    for offset in range(0, len(content), PIECE_BYTES):
        time.sleep(max(0, began + duration_s * offset / len(content) - time.monotonic()))
        yield content[offset : offset + PIECE_BYTES]


def require_status(response: Response, status: int) -> Response:
    if response.status != status:
        raise RequestFailed(response.describe(SHOWN_ERROR_BYTES))
    return response


def _element(response: Response, name: str) -> str:
    if found := re.search(f"<{name}>(.*?)</{name}>", response.body.decode()):
        return found[1]
    raise RequestFailed(str(response))
