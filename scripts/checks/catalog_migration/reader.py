"""A background client that GETs random objects of the large bucket."""

import random

from background import Background
from filled_stores import BUCKET
from process import ScriptError
from s3_bulk import object_path
from s3_client import S3

PAUSE_S = 0.05


class Reader(Background):
    """Reads while the context is open, without retries. Leaving it raises if a response was neither correct nor 503."""

    def __init__(self, gateways: list[S3], objects: int) -> None:
        super().__init__(PAUSE_S, self._read)
        self.gateways, self.objects = gateways, objects
        self.refusals: list[bytes] = []

    def _read(self) -> None:
        number = random.randrange(self.objects)
        path = object_path(BUCKET, number)
        status, _, body = random.choice(self.gateways).call("GET", path)
        if status == 503:
            self.refusals.append(body)
        elif (status, body) != (200, path.encode()):
            raise ScriptError(f"GET {path} during the migration: {status} {body[:300]!r}")
