"""A fixed number of large PUTs, equally many at each gateway, each on a new connection. All run to their end.

They have the same content, so that it is hashed only once. That suits only stores which do not deduplicate.
"""

import hashlib
import math
import os
import secrets
import time
from concurrent.futures import ThreadPoolExecutor

from clients import s3_connections
from measurement import Meter
from page_cache import flush
from results import MIB, Case, Round
from store import BUCKET, Store

from process import ScriptError
from s3_client import S3

SIZE_BYTES = 16 * MIB
TLS_CASE = Case("tls", 3, "PUT", SIZE_BYTES)
# For each gateway and each second of a round.
UPLOADS = 8


class CountedUploads:
    def __init__(self, store: Store, round_limit_bytes: int) -> None:
        self.store, self.content = store, os.urandom(SIZE_BYTES)
        self.etag = hashlib.md5(self.content).hexdigest()
        self.max_per_gateway = max(round_limit_bytes // SIZE_BYTES // store.servers, 1)

    def put(self, seconds: float) -> Round:
        gateways = self.store.clients() * min(math.ceil(UPLOADS * seconds), self.max_per_gateway)
        leader, meter, started = self.store.leader(), Meter(self.store), time.monotonic()
        with ThreadPoolExecutor(s3_connections(SIZE_BYTES)) as pool:
            latencies = sorted(pool.map(self._upload, gateways))
        p99_ms = 1e3 * latencies[len(latencies) * 99 // 100]
        result = meter.finish(len(latencies), SIZE_BYTES, time.monotonic() - started, p99_ms)
        if self.store.leader() != leader:
            result.errors.append("the Raft leader changed")
        flush(self.store.directory)
        return result

    def _upload(self, gateway: S3) -> float:
        """Returns the latency in seconds."""
        started = time.monotonic()
        status, headers, body = gateway.call("PUT", f"{BUCKET}/{secrets.token_hex(12)}", self.content)
        if status != 200 or headers["ETag"] != f'"{self.etag}"':
            raise ScriptError(f"a PUT returned status {status}, ETag {headers['ETag']} and {body[:200]!r}")
        return time.monotonic() - started
