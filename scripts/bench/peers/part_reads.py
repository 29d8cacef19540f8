"""GETs with `partNumber`, of an object's middle part and of its last.

The middle part shows the general case. The last has one byte, so finding it is the whole cost.
"""

import os
from concurrent.futures import ThreadPoolExecutor

from clients import s3_connections
from measurement import measure_serial, wait_until_idle
from results import MIB, Case, Round
from store import BUCKET, Store

from s3_sample import call, elements

FEW_PARTS = 10
# The smallest part that S3 allows, except for the last.
PART_BYTES = 5 * MIB
LAST_PART = b"x"
POSITIONS = ("middle", "last")


def parts_case(position: str, parts: int) -> Case:
    return Case("parts", 1, f"GET of the {position} of {parts:,} parts", 0)


class PartReads:
    """An object of `parts` parts. The first round uploads it."""

    def __init__(self, store: Store, parts: int) -> None:
        self.store = store
        self.parts = parts
        self.path = f"{BUCKET}/parts-{parts}"
        self.content = os.urandom(PART_BYTES)
        self.is_stored = False

    def run(self, position: str, seconds: float) -> Round:
        if not self.is_stored:
            self._upload()
            self.is_stored = True
            wait_until_idle(self.store)
        number = self.parts if position == "last" else self.parts // 2 + 1
        targets = list(self.store.client().links("GET", [self.path], f"partNumber={number}"))
        return measure_serial(self.store, "GET", targets, seconds, lambda body: body == self._part(number))

    def _part(self, number: int) -> bytes:
        return self.content if number < self.parts else LAST_PART

    def _upload(self) -> None:
        client = self.store.client()
        upload_id = elements(call(client, "POST", f"{self.path}?uploads")[1], "UploadId")[0]
        target = f"{self.path}?uploadId={upload_id}"

        def upload_part(number: int) -> str:
            etag = call(client, "PUT", f"{target}&partNumber={number}", self._part(number))[0]["ETag"]
            return f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"

        with ThreadPoolExecutor(s3_connections(PART_BYTES)) as pool:
            listed = "".join(pool.map(upload_part, range(1, self.parts + 1)))
        call(client, "POST", target, f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>")
