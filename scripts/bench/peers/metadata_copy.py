"""Replaces the metadata of a large object in an unversioned bucket, by copying the object onto itself."""

import os
import time
from functools import cached_property

from large_object import PATH, call, put_whole
from measurement import Meter, wait_until_idle
from page_cache import flush
from results import MIB, Round
from store import Store

from process import ScriptError

COPIED_BYTES = 128 * MIB
LABEL_HEADER = "x-amz-meta-label"


class MetadataCopy:
    def __init__(self, store: Store) -> None:
        self.store = store

    @cached_property
    def content(self) -> bytes:
        content = os.urandom(COPIED_BYTES)
        put_whole(self.store, content)
        return content

    def run(self, _seconds: float) -> Round:
        """A round is one request, after a flush: the kernel counts no write to a page that is already dirty."""
        content, label = self.content, os.urandom(8).hex()
        copy = {"x-amz-copy-source": f"/{PATH}", "x-amz-metadata-directive": "REPLACE", LABEL_HEADER: label}
        wait_until_idle(self.store)
        flush(self.store.directory)
        meter, started = Meter(self.store), time.monotonic()
        call(self.store, "PUT", headers=copy)
        result = meter.finish_serial([time.monotonic() - started], COPIED_BYTES)
        _, headers, body = self.store.client().call("GET", PATH)
        if headers[LABEL_HEADER] != label or body != content:
            raise ScriptError("after the copy, the object has the wrong metadata or content")
        return result
