"""A load that deletes, vacuums and undeletes files, some of them so large that a master splits them."""

import random
from functools import partial

from background import Background
from dulse_process import Admin, Dulse
from file_ledger import FidApi, File, Ledger, RequestFailed, retry
from s3_deployment import Deployment

QUERY = "collection=undeleted"
FILE_BYTES, PAUSE_S = 5_000, 0.5
# Just above the size from which /submit splits a file.
LARGE_MIB, LARGE_LIMIT_S = 257, 600


class UndeleteLoad(Background):
    """Each round deletes two files, vacuums one, and undeletes an earlier one. So many outlast a change of version.

    It has its own ledger, because another client's read could not tell an undelete from a lost delete.
    """

    def __init__(self, cluster: Deployment, api: FidApi) -> None:
        super().__init__(PAUSE_S, self._try_round)
        self.cluster, self.api, self.ledger = cluster, FidApi(api.masters, QUERY), Ledger()
        # False at a feature level without undelete, where a deleted file must stay deleted.
        self.can_undelete = True
        # After finalizing, what was deleted before it needs a flag.
        self.flags: list[str] = []
        self.deleted: list[File] = []
        self.large: list[File] = []
        self.succeeded: list[str] = []
        self.failed: list[str] = []

    def summary(self) -> str:
        counts = ", ".join(f"{self.succeeded.count(kind)} {kind}s" for kind in ("delete", "vacuum", "undelete"))
        return f"{counts}, {len(self.large)} large files; {len(self.failed)} requests failed"

    def submit_large(self, server: Dulse) -> None:
        """Uploads a large file through this server's master. The previous one is deleted and vacuumed."""
        # It compresses well, and no two chunks are equal.
        body = b"".join(random.randbytes(16).hex().encode().ljust(1 << 20, b".") for _ in range(LARGE_MIB))
        name = retry(partial(FidApi(lambda: [server.master], QUERY, LARGE_LIMIT_S).upload, body))
        file = File(name, body, FidApi(self.api.masters, QUERY, LARGE_LIMIT_S))
        self.ledger.files.append(file)
        retry(partial(self.ledger.read, file))
        if self.large:
            retry(partial(self.ledger.delete, self.large[-1]))
            # Its chunks are in several volumes.
            for volume in self._volumes():
                retry(partial(self._vacuum, volume))
        self.large.append(file)

    def verify(self) -> int:
        """After the load, undeletes and reads every file that was to be kept. Returns the number of all files."""
        if files := self.deleted + self.large:
            retry(partial(self._undelete, files))
        return self.ledger.read_all()

    def _try_round(self) -> None:
        try:
            self._round()
            self.succeeded.append("round")
        except RequestFailed as error:
            self.failed.append(str(error))

    def _round(self) -> None:
        self._vacuum(self._delete_new_file().name.partition(",")[0])
        self._delete_new_file()
        if self.deleted:
            file = random.choice(self.deleted)
            self._undelete([file])
            self.deleted.remove(file)
            self.ledger.read(file)

    def _delete_new_file(self) -> File:
        is_kept, file = self.can_undelete, self.ledger.upload(self.api, FILE_BYTES)
        self.ledger.delete(file)
        self.succeeded.append("delete")
        if is_kept:
            self.deleted.append(file)
        return file

    def _volumes(self) -> set[str]:
        paths = (path for host in self.cluster.hosts for path in host.directory.glob("undeleted_*.dat"))
        return {path.stem.partition("_")[2] for path in paths}

    def _vacuum(self, volume: str) -> None:
        self._run("volume", "vacuum", f"--volume={volume}", "--garbage-threshold=0")
        self.succeeded.append("vacuum")

    def _undelete(self, files: list[File]) -> None:
        for file in files:
            file.doubt()
        self._run("undelete", *self.flags, *(file.name for file in files))
        for file in files:
            file.settle(file.uploaded)
            self.succeeded.append("undelete")

    def _run(self, *words: str) -> None:
        """Runs a command with the binary of any server."""
        cluster = self.cluster
        done = Admin(random.choice(cluster.servers).binary, cluster.masters, cluster.settings).attempt(*words)
        if done.returncode:
            raise RequestFailed(f"dulse {' '.join(words[:3])}: {done.stdout[-400:]}{done.stderr[-400:]}")
