"""A background client that GETs random objects of the large bucket."""

import random
import time

from data_set import BUCKET, DataSet

from background import Background
from process import ScriptError
from s3_bulk import object_path
from s3_client import S3

PAUSE_S = 0.01


class Reader(Background):
    """Reads while the context is open, without retries. Leaving it raises if a response was neither correct nor 503."""

    def __init__(self, gateways: list[S3], data: DataSet) -> None:
        super().__init__(PAUSE_S, self._read)
        self.gateways, self.data = gateways, data
        self.successes = 0
        self.first_refusal: tuple[float, bytes] | None = None

    def _read(self) -> None:
        number = random.randrange(self.data.objects)
        path = object_path(BUCKET, number)
        status, _, body = random.choice(self.gateways).call("GET", path)
        if status == 503:
            self.first_refusal = self.first_refusal or (time.monotonic(), body)
        elif status == 404 if number in self.data.deleted else (status, body) == (200, path.encode()):
            self.successes += 1
        else:
            raise ScriptError(f"GET {path} during the migration: {status} {body[:300]!r}")
