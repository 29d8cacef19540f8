"""Whole GETs of objects that are not in the page cache. A round reads each object at most once."""

from clients import S3Client
from measurement import TIMEOUT_S, measure, send, wait_until_idle
from page_cache import evict, flush, require_cold
from results import MIB, Round

COLD_BYTES = 512 * MIB


def read_cold(client: S3Client, seconds: float) -> Round:
    client.written = client.written or _write(client)
    evict(client.store.directory)
    return require_cold(measure(client.store, *client.loads("GET", client.written, seconds, once=True)))


def _write(client: S3Client) -> list[str]:
    names = client.new_names(min(COLD_BYTES // client.size_bytes, client.max_puts))
    count = send(*client.loads("PUT", names, TIMEOUT_S))
    wait_until_idle(client.store)
    flush(client.store.directory)
    return names[:count]
