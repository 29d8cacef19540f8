"""The objects of a large bucket, and requests that are spread evenly over them.

A key is a hash of the object's number, so any key can be computed, and new keys are spread over the whole bucket.
"""

import hashlib
import math
import random
import secrets
from collections.abc import Callable, Iterable, Iterator

from measurement import Load
from store import BUCKET, Store

BODY_BYTES, PAGE_KEYS = 64, 1000
CONNECTIONS, LIST_CONNECTIONS = 32, 4
# Requests that are signed for each second of a round. A faster server ends its round early.
PUTS_PER_S, GETS_PER_S, LISTS_PER_S = 10_000, 30_000, 2000
# A listing starts where this many keys are expected to follow, so that its page is full.
MIN_FOLLOWING_KEYS = 2 * PAGE_KEYS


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
