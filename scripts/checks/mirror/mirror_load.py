"""Files and S3 versions at a site that is lost, and what its mirror must have of them."""

import json
import random

from file_ledger import BackgroundLoad, FidApi, Ledger, S3Api
from process import ScriptError
from s3_client import S3
from s3_sample import set_versioning

BUCKET, KEYS = "versioned", 200
BODY_BYTES = range(1, 8_000)
PAUSE_S = 0.02


class AssignedFiles(FidApi):
    """Remembers every fid that was assigned, also if its upload fails."""

    assigned: list[str]

    def upload(self, body: bytes) -> str:
        assigned = json.loads(self._send(self._master(), "GET", "/dir/assign", (200,))[2])
        self.assigned.append(assigned["fid"])
        self._send(assigned["url"], "PUT", f"/{assigned['fid']}", (201,), body)
        return str(assigned["fid"])


class Versions(S3Api):
    def upload(self, body: bytes) -> str:
        path = f"{self.bucket}/{random.randrange(KEYS)}"
        return f"{path}?versionId={self._send('PUT', path, (200,), body)[1]['x-amz-version-id']}"


class SiteLedger(Ledger):
    """`master` and `s3` are those of the site that serves."""

    def __init__(self, master: str, s3: S3) -> None:
        super().__init__()
        self.master, self.s3 = master, s3
        self.fids, self.versions = AssignedFiles(lambda: [self.master]), Versions(lambda: [self.s3], BUCKET)
        self.fids.assigned = []
        self.versions.create_bucket()
        set_versioning(s3, BUCKET)

    def load(self) -> BackgroundLoad:
        return BackgroundLoad(self, [self.fids, self.versions], PAUSE_S, BODY_BYTES)

    def verify(self, cutoff: float) -> str:
        """Requires all that was acknowledged before `cutoff`. Afterwards, the ledger has what was found."""
        for file in self.files:
            if file.changed_at >= cutoff:
                file.doubt()
        present, absent = len(self.stored()), sum(file.possible() == {None} for file in self.files)
        if not present or not absent:
            raise ScriptError("the load had no writes or no deletes before the last round")
        for file in self.files:
            file.settle(file.uploaded if self.read(file) else None)
            file.changed_at = 0
        return f"{present} files and versions are intact, and {absent} are absent as required"

    def require_new_fids(self) -> None:
        """Without their cookies, which are random."""
        if len({fid[:-8] for fid in self.fids.assigned}) != len(self.fids.assigned):
            raise ScriptError("a fid was assigned twice")
