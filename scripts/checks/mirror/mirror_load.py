"""Writes and deletes by fid and through S3, with the time at which each was acknowledged."""

import contextlib
import http.client
import math
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from process import ScriptError
from s3_client import S3
from servers import get_json, request

BUCKET = "versioned"
MAX_BODY_BYTES = 8_000
PAUSE_S = 0.02


@dataclass
class Write:
    """A fid, or an S3 key with its version id."""

    name: str
    version: str | None
    body: bytes
    acknowledged: float
    delete_sent: float = math.inf
    deleted: float = math.inf


class Ledger:
    def __init__(self, master: str, s3: S3) -> None:
        self.master, self.s3 = master, s3
        self.writes: list[Write] = []
        self.assigned: list[str] = []

    def create_bucket(self) -> None:
        enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        _require(self.s3.call("PUT", BUCKET)[0])
        _require(self.s3.call("PUT", BUCKET, enabled, query="versioning")[0])

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        stop = threading.Event()
        with ThreadPoolExecutor() as pool:
            clients = [pool.submit(self._work, put, stop) for put in (self.put_file, self.put_version)]
            try:
                yield
            finally:
                stop.set()
            for client in clients:
                client.result()

    def put_file(self, body: bytes) -> None:
        assigned = get_json(self.master, "/dir/assign")
        self.assigned.append(assigned["fid"])
        _require(request(assigned["url"], "PUT", f"/{assigned['fid']}", body)[0])
        self.writes.append(Write(assigned["fid"], None, body, time.time()))

    def put_version(self, body: bytes) -> None:
        path = f"{BUCKET}/{random.randrange(200)}"
        status, headers, _ = self.s3.call("PUT", path, body)
        _require(status)
        self.writes.append(Write(path, headers["x-amz-version-id"], body, time.time()))

    def verify(self, cutoff: float) -> str:
        """Requires all that was acknowledged before `cutoff`. Afterwards, the ledger has what was found."""
        present = absent = 0
        for write in self.writes:
            status, body = self._send("GET", write)
            must_exist = write.acknowledged < cutoff and write.delete_sent == math.inf
            must_be_gone = write.deleted < cutoff
            if (status, body) == (200, write.body) and not must_be_gone:
                write.delete_sent = write.deleted = math.inf
            elif status == 404 and not must_exist:
                write.delete_sent = write.deleted = 0
            else:
                raise ScriptError(f"{write.name} {write.version or ''}: unexpected {status} with {len(body)} bytes")
            present += must_exist
            absent += must_be_gone
        if not present or not absent:
            raise ScriptError("the load had no writes or no deletes before the last round")
        return f"{present} files and versions are intact, and {absent} are absent as required"

    def require_new_fids(self) -> None:
        """Without their cookies, which are random."""
        if len({fid[:-8] for fid in self.assigned}) != len(self.assigned):
            raise ScriptError("a fid was assigned twice")

    def _work(self, put: Callable[[bytes], None], stop: threading.Event) -> None:
        while not stop.wait(PAUSE_S):
            with contextlib.suppress(OSError, http.client.HTTPException, ScriptError):
                put(random.randbytes(random.randrange(1, MAX_BODY_BYTES)))
                victim = random.choice(self.writes)
                if random.random() < 0.3 and victim.delete_sent == math.inf:
                    victim.delete_sent = time.time()
                    _require(self._send("DELETE", victim)[0])
                    victim.deleted = time.time()

    def _send(self, method: str, write: Write) -> tuple[int, bytes]:
        if write.version:
            status, _, body = self.s3.call(method, write.name, query=f"versionId={write.version}")
            return status, body
        status, headers, body = request(self.master, "GET", f"/{write.name}")
        if location := headers["location"]:
            status, _, body = request(location.split("/")[2], method, f"/{write.name}")
        return status, body


def _require(status: int) -> None:
    if status >= 300:
        raise ScriptError(f"a request returned {status}")
