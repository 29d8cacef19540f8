"""GETs with `partNumber`. Each reads an object's last part, which has one byte, so finding it is the whole cost."""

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


def parts_case(parts: int) -> Case:
    return Case("parts", 1, f"GET of the last of {parts:,} parts", 0)


class PartReads:
    """An object of `parts` parts. The first round uploads it."""

    def __init__(self, store: Store, parts: int) -> None:
        self.store = store
        self.parts = parts
        self.path = f"{BUCKET}/parts-{parts}"
        self.is_stored = False

    def run(self, seconds: float) -> Round:
        if not self.is_stored:
            self._upload()
            self.is_stored = True
            wait_until_idle(self.store)
        targets = list(self.store.client().links("GET", [self.path], f"partNumber={self.parts}"))
        return measure_serial(self.store, "GET", targets, seconds, lambda body: body == LAST_PART)

    def _upload(self) -> None:
        client = self.store.client()
        content = os.urandom(PART_BYTES)
        upload_id = elements(call(client, "POST", f"{self.path}?uploads")[1], "UploadId")[0]
        target = f"{self.path}?uploadId={upload_id}"

        def upload_part(number: int) -> str:
            body = content if number < self.parts else LAST_PART
            etag = call(client, "PUT", f"{target}&partNumber={number}", body)[0]["ETag"]
            return f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"

        with ThreadPoolExecutor(s3_connections(PART_BYTES)) as pool:
            listed = "".join(pool.map(upload_part, range(1, self.parts + 1)))
        call(client, "POST", target, f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>")
