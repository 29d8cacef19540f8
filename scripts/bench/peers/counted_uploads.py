"""A fixed number of large PUTs, equally many at each gateway, each on a new connection. All run to their end.

They have the same content, so that it is hashed only once. That suits only stores which do not deduplicate.
"""

import hashlib
import math
import os
import secrets
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from clients import s3_connections
from measurement import Meter
from page_cache import flush
from results import MIB, Case, Round
from store import BUCKET, Store

from process import ScriptError
from s3_client import S3

SIZE_BYTES = 16 * MIB
TLS_CASE, SIGNED_CASE = Case("tls", 3, "PUT", SIZE_BYTES), Case("signed", 3, "PUT", SIZE_BYTES)
# For each gateway and each second of a round.
UPLOADS = 8


class CountedUploads:
    def __init__(self, store: Store, round_limit_bytes: int) -> None:
        self.store, self.content = store, os.urandom(SIZE_BYTES)
        self.etag, self.sha256 = hashlib.md5(self.content).hexdigest(), hashlib.sha256(self.content).hexdigest()
        self.max_per_gateway = max(round_limit_bytes // SIZE_BYTES // store.servers, 1)

    def put(self, seconds: float, sha256: str | None = None) -> Round:
        gateways = self.store.clients() * min(math.ceil(UPLOADS * seconds), self.max_per_gateway)
        leader, meter, started = self.store.leader(), Meter(self.store), time.monotonic()
        with ThreadPoolExecutor(s3_connections(SIZE_BYTES)) as pool:
            latencies = sorted(pool.map(partial(self._upload, sha256), gateways))
        p99_ms = 1e3 * latencies[len(latencies) * 99 // 100]
        result = meter.finish(len(latencies), SIZE_BYTES, time.monotonic() - started, p99_ms)
        if self.store.leader() != leader:
            result.errors.append("the Raft leader changed")
        flush(self.store.directory)
        return result

    def put_signed(self, seconds: float) -> Round:
        """Sends as many unsigned payloads just before, so that drift cancels."""
        status = self.store.client().call("PUT", f"{BUCKET}/mismatch", b"other content", sha256=self.sha256)[0]
        if status != 400:
            raise ScriptError(f"a payload with the wrong SHA-256 got status {status}, expected 400")
        unsigned, signed = self.put(seconds), self.put(seconds, self.sha256)
        signed.unsigned_cpu_seconds = unsigned.cpu_seconds
        signed.errors += unsigned.errors
        return signed

    def _upload(self, sha256: str | None, gateway: S3) -> float:
        """Returns the latency in seconds."""
        started = time.monotonic()
        status, headers, body = gateway.call("PUT", f"{BUCKET}/{secrets.token_hex(12)}", self.content, sha256=sha256)
        if status != 200 or headers["ETag"] != f'"{self.etag}"':
            raise ScriptError(f"a PUT returned status {status}, ETag {headers['ETag']} and {body[:200]!r}")
        return time.monotonic() - started
