"""One history of a mirrored cluster, which ends with a promotion or a restore."""

import json
import re
import shutil
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import NamedTuple

from copies_stores import Site, read, within_limit

from seeds import Journal, Violation
from servers import request

STEPS = 12
BUCKET, COLLECTIONS, LARGE = "bucket", ("", "first", "second"), "large"
MIRROR_DISK, LARGE_BYTES = "6m", 2 << 20
MAX_REMEDIES = 6


class File(NamedTuple):
    fid: str
    collection: str
    body: bytes


class MirrorHistory:
    def __init__(self, random: Random, directory: Path, journal: Journal, stack: ExitStack) -> None:
        self.random, self.directory, self.journal, self.stack = random, directory, journal, stack
        self.default = random.choice(["000", "001"])
        self.site = stack.enter_context(Site(directory / "site", f"--default-replication={self.default}"))
        self.second = stack.enter_context(self.site.volume_server(directory / "second"))
        self.mirror = directory / "mirror"
        self.mirror.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={MIRROR_DISK}", "tmpfs", self.mirror], check=True)
        stack.callback(lambda: subprocess.run(["umount", self.mirror], check=True))
        self.files: list[File] = []
        self.deleted: list[File] = []
        self.objects: dict[str, bytes] = {}
        self.raised: set[str] = set()

    def play(self) -> None:
        self.journal.note(f"mirror a cluster with the default replication {self.default}")
        self.site.boto.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
        steps: dict[Callable[[], object], int] = {
            self.submit: 6,
            self.put: 4,
            self.fill: 2,
            self.raise_replication: 2,
            self.delete_collection: 2,
            self.roll_back_server: 1,
            self.lose_locked_version: 1,
            self.run_round: 4,
        }
        for step in self.random.choices(list(steps), list(steps.values()), k=STEPS):
            step()
        self.run_round()
        self.take_over()

    def upload(self, site: Site, collection: str, size: int = 64) -> File:
        body, path, fids = self.random.randbytes(size), f"/submit?collection={collection}", []

        def attempt() -> bool:
            status, _, response = request(site.master, "POST", path, body, {"Content-Type": "application/octet-stream"})
            fids.append(json.loads(response).get("fid"))
            return bool(status == 201)

        if not within_limit(attempt):
            raise Violation("no-uploads", site.run("status").output)
        return File(fids[-1], collection, body)

    def submit(self) -> None:
        self.files.append(self.upload(self.site, self.random.choice(COLLECTIONS)))
        self.journal.note(f"store {self.files[-1].fid} in collection {self.files[-1].collection!r}")

    def fill(self) -> None:
        """Deleting the collection leaves room for the rest."""
        self.files.append(self.upload(self.site, LARGE, LARGE_BYTES))
        self.journal.note("store a large file")

    def put(self) -> str:
        key, body = f"key{len(self.journal.steps)}", self.random.randbytes(64)
        self.journal.note(f"put {key}, with a legal hold")
        self.site.boto.put_object(Bucket=BUCKET, Key=key, Body=body, ObjectLockLegalHoldStatus="ON")
        self.objects[key] = body
        return key

    def raise_replication(self) -> None:
        collection = self.random.choice(["s3", *COLLECTIONS[1:]])
        self.journal.note(f"raise the replication of {collection}")
        self.site.admin("collection", "replication", collection, "001")
        self.raised.add(collection)
        self.site.await_health()

    def delete_collection(self, collection: str | None = None) -> None:
        collection = collection or self.random.choice(COLLECTIONS[1:])
        if doomed := [file for file in self.files if file.collection == collection]:
            self.journal.note(f"delete collection {collection}")
            self.site.admin("collection", "delete", collection, "--yes")
            self.deleted += doomed
            self.files = [file for file in self.files if file not in doomed]

    def roll_back_server(self) -> None:
        """Only while the other server has every volume too."""
        if self.default != "001":
            return
        data, snapshot = self.second.directory, self.directory / "snapshot"
        self.put()
        self.second.stop()
        shutil.copytree(data, snapshot)
        self.second.start()
        self.site.await_health()
        self.put()
        self.run_round()
        self.journal.note("start the second server on a snapshot, and rebuild")
        self.second.stop()
        shutil.rmtree(data)
        snapshot.rename(data)
        self.second.start()
        within_limit(lambda: self.site.run("s3", "rebuild", "--replace").code == 0 and self.is_healthy(self.site))

    def lose_locked_version(self) -> None:
        """With its whole volume, before a round has copied it."""
        body = self.objects[self.put()]
        self.second.kill9()
        self.site.kill9()
        volumes = (path for server in (self.site, self.second) for path in server.directory.glob("s3_*.dat"))
        paths = [path for path in volumes if body in path.read_bytes()]
        lost, volume = paths[0].read_bytes(), paths[0].stem.removeprefix("s3_")
        self.journal.note(f"lose volume {volume}, and accept that")
        self.objects = {key: body for key, body in self.objects.items() if body not in lost}
        for doomed in [file for path in paths for file in path.parent.glob(f"{path.stem}.*")]:
            doomed.unlink()
        self.site.start()
        self.second.start()
        within_limit(lambda: self.site.run("volume", "delete", volume, "--yes").code == 0)
        within_limit(lambda: self.site.run("s3", "check", "--may-lose") and self.is_healthy(self.site))

    def run_round(self) -> None:
        """Follows the advice of each refusal, until a round without any flag is complete."""
        flags: list[str] = []
        for _ in range(MAX_REMEDIES):
            outcome = self.site.run("backup", "mirror", self.mirror, "--once", *flags)
            self.journal.note(f"mirror {' '.join(flags)}: exit code {outcome.code}")
            if outcome.code == 0 and not flags:
                return
            if "not enough free space" in outcome.output:
                self.delete_collection(LARGE)
                flags = [*flags, "--prune"] if "--prune" not in flags else flags
            elif outcome.code and "--may-lose" not in flags and " needles that the S3 catalog" in outcome.output:
                flags = [*flags, "--may-lose"]
            else:
                flags = [f"--accept={it}" for it in re.findall(r"`--accept (\w+)`", outcome.output)]
        raise Violation("refusal-is-permanent", outcome.output)

    def is_healthy(self, site: Site) -> bool:
        return site.run("cluster", "wait", "--healthy", "--timeout=2s").code == 0

    def take_over(self) -> None:
        is_promotion = self.random.random() < 0.6
        self.journal.note("promote the mirror" if is_promotion else "restore the mirror")
        self.journal.counts["claims compared"] += 1
        self.second.kill9()
        self.site.kill9()
        site = Site(self.directory / "new")
        if is_promotion:
            shutil.copytree(self.mirror, site.directory)
        self.stack.enter_context(site)
        if is_promotion and self.is_healthy(site):
            self.require_replicas(site)
        self.stack.enter_context(site.volume_server(self.directory / "new-second"))
        if not is_promotion:
            site.admin("cluster", "wait", "--servers=2")
            self.journal.note(site.run("backup", "restore-cluster", self.mirror).output.strip())
        # The loss of S3 data has to be accepted again.
        within_limit(lambda: site.run("s3", "check", "--may-lose") and self.is_healthy(site))
        site.await_health()
        self.files += [self.upload(site, collection) for collection in COLLECTIONS]
        self.require_replicas(site)
        self.require_contents(site)

    def require_replicas(self, site: Site) -> None:
        self.journal.counts["claims compared"] += 1
        volumes = [path.read_bytes() for path in self.directory.glob("new*/*.dat")]
        for file in [*self.files, *(File(key, "s3", body) for key, body in self.objects.items())]:
            wanted = 2 if self.default == "001" or file.collection in self.raised else 1
            if (found := sum(file.body in volume for volume in volumes)) < wanted:
                raise Violation(
                    "healthy-lacks-replica", f"{file.fid} has {found} of {wanted}:\n{site.run('status').output}"
                )

    def require_contents(self, site: Site) -> None:
        for file in self.files + self.deleted:
            body = request(site.volume, "GET", f"/{file.fid}")[2]
            if (body == file.body) != (file in self.files):
                raise Violation("file-lost" if file in self.files else "deleted-file-returns", file.fid)
        for key, body in self.objects.items():
            if (reading := read(site, BUCKET, key)) is None or (reading.body, reading.is_held) != (body, True):
                raise Violation("object-lost", key)
