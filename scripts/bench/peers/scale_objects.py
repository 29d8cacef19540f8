"""The objects of a large bucket, and requests that are spread evenly over them.

A key is a hash of the object's number, so any key can be computed, and new keys are spread over the whole bucket.
"""

import hashlib
import math
import random
import secrets
from collections.abc import Callable, Iterable, Iterator, Sequence

from measurement import Load, send
from store import BUCKET, Store

from dulse_process import Dulse
from process import ScriptError
from s3_bulk import MAX_CONNECTIONS
from s3_client import S3
from servers import request

BODY_BYTES, PAGE_KEYS = 64, 1000
CONNECTIONS, LIST_CONNECTIONS = 32, 4
# Requests that are signed for each second of a round. A faster server ends its round early.
PUTS_PER_S, GETS_PER_S, LISTS_PER_S = 10_000, 30_000, 2000
# A listing starts where this many keys are expected to follow, so that its page is full.
MIN_FOLLOWING_KEYS = 2 * PAGE_KEYS
UPLOAD_LIMIT_S = 1800
FID_BODY = b"a file"


class Unavailable(ScriptError):
    """A server has returned 503, which is correct while it starts."""


def nested_key(digest: str) -> str:
    """54 bytes, which sort as the digest does."""
    return f"uploads/{digest[:2]}/{digest[2:4]}/{digest}-800.jpg"


def paths(seeds: Iterable[int | str], key: Callable[[str], str] = nested_key) -> Iterator[str]:
    for seed in seeds:
        yield f"{BUCKET}/{key(hashlib.md5(str(seed).encode(), usedforsecurity=False).hexdigest())}"


def new_object_puts(store: Store, size_bytes: int, seconds: float, key: Callable[[str], str] = nested_key) -> Load:
    salt = secrets.token_hex(8)
    seeds = (f"{salt}-{number}" for number in range(math.ceil(seconds * PUTS_PER_S)))
    targets = list(store.client().links("PUT", paths(seeds, key)))
    return Load(store.s3_address, "PUT", targets, size_bytes, CONNECTIONS, seconds)


def uniform_gets(store: Store, objects: int, seconds: float) -> Load:
    numbers = random.choices(range(objects), k=math.ceil(seconds * GETS_PER_S))
    targets = list(store.client().links("GET", paths(numbers)))
    return Load(store.s3_address, "GET", targets, BODY_BYTES, CONNECTIONS, seconds, once=True)


def list_pages(store: Store, objects: int, seconds: float) -> Load:
    s3, last_start = store.client(), (objects - MIN_FOLLOWING_KEYS) * 2**128 // objects
    starts = (nested_key(f"{random.randrange(last_start):032x}") for _ in range(math.ceil(seconds * LISTS_PER_S)))
    queries = (f"list-type=2&max-keys={PAGE_KEYS}&start-after={start}" for start in starts)
    targets = [target for query in queries for target in s3.links("GET", [BUCKET], query)]
    marker = f"<KeyCount>{PAGE_KEYS}</KeyCount>"
    return Load(store.s3_address, "GET", targets, 0, LIST_CONNECTIONS, seconds, once=True, marker=marker)


def put_random_keys(gateways: Sequence[S3], count: int) -> list[str]:
    """Uploads new objects, spread over the gateways. Returns their paths."""
    salt = secrets.token_hex(8)
    new_paths, loads = list(paths(f"{salt}-{number}" for number in range(count))), []
    connections = min(MAX_CONNECTIONS // len(gateways), 4 + count // 200)
    for first, s3 in enumerate(gateways):
        targets = list(s3.links("PUT", new_paths[first :: len(gateways)]))
        loads.append(Load(s3.address, "PUT", targets, BODY_BYTES, connections, UPLOAD_LIMIT_S))
    if (stored := send(*loads)) != count:
        raise ScriptError(f"only {stored} of {count} PUTs in {UPLOAD_LIMIT_S} s")
    return new_paths


def require_objects(s3: S3, uploaded: Iterable[str]) -> None:
    """Of `put_random_keys`, whose bodies are not known."""
    for path in uploaded:
        status, _, body = s3.call("GET", path)
        if (status, len(body)) != (200, BODY_BYTES):
            raise ScriptError(f"GET {path} at {s3.address} returned {status} and {body[:300]!r}")


def require_body(s3: S3, path: str, expected: bytes) -> None:
    status, _, body = s3.call("GET", path)
    _require_response(f"GET {path} at {s3.address}", status, body, expected)


def require_fid(server: Dulse, fid: str) -> None:
    status, _, body = request(server.volume, "GET", f"/{fid}")
    _require_response(f"GET {fid} at {server.volume}", status, body, FID_BODY)


def _require_response(what: str, status: int, body: bytes, expected: bytes) -> None:
    if (status, body) != (200, expected):
        error = Unavailable if status == 503 else ScriptError
        raise error(f"{what} returned {status} and {body[:300]!r}, expected {expected!r}")
