"""Whole GETs of objects that no earlier GET left in the page cache. A round reads each object at most once."""

from dataclasses import replace

from clients import S3Client
from measurement import TIMEOUT_S, measure, send, wait_until_idle
from page_cache import evict, flush, require_cold
from results import MIB, Round

COLD_BYTES, FRESH_BYTES = 512 * MIB, 128 * MIB


def read_cold(client: S3Client, seconds: float) -> Round:
    client.written = client.written or _write(client, COLD_BYTES)
    evict(client.store.directory)
    return require_cold(measure(client.store, *client.loads("GET", client.written, seconds, once=True)))


def read_fresh(client: S3Client, seconds: float) -> Round:
    """Reads new objects, with whatever their PUTs left in the cache. On one connection, to show the latency."""
    names = _write(client, FRESH_BYTES)
    (load,) = client.loads("GET", names, seconds, once=True)
    return measure(client.store, replace(load, connections=1))


def _write(client: S3Client, total_bytes: int) -> list[str]:
    names = client.new_names(min(total_bytes // client.size_bytes, client.max_puts))
    count = send(*client.loads("PUT", names, TIMEOUT_S))
    wait_until_idle(client.store)
    flush(client.store.directory)
    return names[:count]
