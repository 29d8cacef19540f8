"""One history of a replicated bucket, with the claims of its status, its check and the import of a failback."""

import json
import shutil
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from random import Random
from typing import Any

from botocore.exceptions import ClientError
from copies_stores import Reading, Site, find, read, within_limit

from s3_endpoints import Endpoint
from seeds import Journal, Violation

STEPS = 24
KEYS = ("a", "b", "logs", "logs/1")
# Within S3's limits, which the stores apply differently.
METADATA = (*8 * [{"note": "plain"}], {"a": "x" * 2040})
TAG_VALUES = ("1", "2", "two words")
COUNTS = ("equal", "pending", "different", "requeued", "not_replicated")


class ReplicationHistory:
    def __init__(self, seed: int, directory: Path, destination: Endpoint, journal: Journal, stack: ExitStack) -> None:
        self.random, self.bucket, self.directory = Random(seed), f"seed-{seed}", directory
        self.destination, self.journal, self.stack = destination, journal, stack
        self.source = stack.enter_context(Site(directory / "source"))
        # Keys that the status cannot answer for: others changed them there, or no rule covers them.
        self.tampered: set[str] = set()
        self.excluded: set[str] = set()
        # The source may have forgotten these, so that only the destination has them.
        self.forgotten: set[str] = set()
        # Whether each version that was seen at the destination had a hold.
        self.seen: dict[tuple[str, str], bool] = {}
        self.snapshot: Path | None = None

    def play(self) -> None:
        self.journal.note(f"replicate to {self.destination.name}")
        for store in (self.source, self.destination):
            store.boto.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        for _ in range(self.random.randrange(1, 5)):
            self.put(self.random.choice(KEYS))
        self.replicate(self.source, self.destination, copies_existing=True)
        steps: dict[Callable[[str], None], int] = {
            self.put: 24,
            self.delete: 8,
            self.purge: 12,
            self.tag: 10,
            self.hold: 4,
            self.hold_at_destination: 5,
            self.delete_at_destination: 2,
            self.stop_destination: 1,
            self.kill_source: 1,
            self.roll_back: 3,
            self.declare_unversioned: 1,
            self.replicate_back: 1,
            self.fail_back: 2,
        }
        for step in self.random.choices(list(steps), list(steps.values()), k=STEPS):
            step(self.random.choice(KEYS))
            if self.random.random() < 0.4:
                self.audit()
        self.audit()

    def replicate(self, source: Site, destination: Endpoint, *, copies_existing: bool) -> None:
        keys = destination.key_flags()
        source.admin("s3", "target", "add", self.bucket, f"--s3={destination.url}", f"--bucket={self.bucket}", *keys)
        existing = {"Status": "Enabled" if copies_existing else "Disabled"}
        source.put_replication_rule(self.bucket, self.bucket, ExistingObjectReplication=existing)

    def versions(self, key: str) -> list[str]:
        """Newest first."""
        listed = self.source.boto.list_object_versions(Bucket=self.bucket, Prefix=key)
        found = [it for it in listed.get("Versions", []) + listed.get("DeleteMarkers", []) if it["Key"] == key]
        found.sort(key=lambda it: (it["IsLatest"], it["LastModified"]), reverse=True)
        return [version["VersionId"] for version in found]

    def attempt(self, store: Endpoint, operation: str, key: str, **parameters: object) -> None:
        """The key may have no version that the operation applies to."""
        with suppress(ClientError):
            getattr(store.boto, operation)(Bucket=self.bucket, Key=key, **parameters)
            self.journal.note(f"{operation} {key} {str(parameters)[:90]} at {store.name}")

    def put(self, key: str) -> None:
        metadata, body = self.random.choice(METADATA), self.random.randbytes(4).hex()
        self.source.boto.put_object(Bucket=self.bucket, Key=key, Body=body, Metadata=metadata)
        self.journal.note(f"put {key}: {body}, with {sum(map(len, metadata.values()))} bytes of metadata")

    def delete(self, key: str) -> None:
        self.attempt(self.source, "delete_object", key)

    def purge(self, key: str) -> None:
        versions = self.versions(key)
        for version in self.random.choice([versions, versions[:1], versions[-1:]]):
            self.attempt(self.source, "delete_object", key, VersionId=version)

    def tag(self, key: str) -> None:
        tags = [{"Key": "k", "Value": self.random.choice(TAG_VALUES)}]
        self.attempt(self.source, "put_object_tagging", key, Tagging={"TagSet": tags})

    def hold(self, key: str) -> None:
        status = self.random.choice(["ON", "OFF"])
        self.attempt(self.source, "put_object_legal_hold", key, LegalHold={"Status": status})

    def hold_at_destination(self, key: str) -> None:
        self.audit()
        self.attempt(self.destination, "put_object_legal_hold", key, LegalHold={"Status": "ON"})
        self.audit()

    def delete_at_destination(self, key: str) -> None:
        self.audit()
        self.attempt(self.destination, "delete_object", key)
        self.tampered.add(key)

    def stop_destination(self, _: str) -> None:
        self.journal.note("kill the destination")
        self.destination.kill9()

    def kill_source(self, _: str) -> None:
        self.journal.note("kill the source, and start it")
        self.source.kill9()
        self.source.start()

    def roll_back(self, _: str) -> None:
        """Takes a snapshot of the master, or returns to the last one."""
        master, snapshot = self.source.directory / "master", self.snapshot
        self.journal.note("roll the master back, and rebuild" if snapshot else "take a snapshot of the master")
        self.source.stop()
        if not snapshot:
            self.snapshot = shutil.copytree(master, self.directory / f"{self.source.name}.snapshot")
            self.source.start()
            return
        shutil.rmtree(master)
        snapshot.rename(master)
        self.snapshot = None
        self.source.start()
        self.forgotten |= set(KEYS)
        self.source.run("cluster", "recover", f"--from={self.source.volume}")
        within_limit(lambda: self.source.run("s3", "rebuild", "--replace").code == 0)
        self.source.admin("s3", "target", "resume", self.bucket)

    def declare_unversioned(self, _: str) -> None:
        """On a bucket of its own, because object lock would refuse it."""
        bucket, file = f"{self.bucket}-plain", self.directory / "declared.json"
        with suppress(ClientError):
            self.source.boto.create_bucket(Bucket=bucket)
        self.source.boto.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        main, self.bucket = self.bucket, bucket
        if bucket not in self.source.admin("s3", "target", "list"):
            self.replicate(self.source, self.destination, copies_existing=True)
        self.bucket = main
        file.write_text(json.dumps({"buckets": [{"name": bucket, "versioning": False}]}))
        self.journal.note(f"declare a replicated bucket unversioned: {self.source.run('s3', 'apply', file).code}")
        if self.source.boto.get_bucket_versioning(Bucket=bucket)["Status"] != "Enabled":
            raise Violation("replicated-bucket-unversioned", "`s3 apply` has done what the API refuses")

    def replicate_back(self, key: str) -> None:
        if isinstance(self.destination, Site):
            self.audit()
            self.journal.note("replicate the destination to the source")
            self.destination.run("s3", "target", "remove", self.bucket, "--force")
            with suppress(ClientError):
                self.replicate(self.destination, self.source, copies_existing=False)
            self.put(key)
            self.audit()
            self.destination.admin("s3", "target", "remove", self.bucket, "--force")

    def fail_back(self, _: str) -> None:
        warnings = self.audit()
        self.source.kill9()
        self.source = self.stack.enter_context(Site(self.directory / f"source{len(self.journal.steps)}"))
        keys = self.destination.key_flags("source-")
        imported = self.source.run("s3", "import", self.destination.url, self.bucket, "--verify", *keys)
        copies_existing, self.snapshot = self.random.random() < 0.7, None
        self.journal.note(f"fail back: import exits with {imported.code}; existing objects: {copies_existing}")
        self.journal.counts["claims compared"] += 1
        for key in KEYS:
            if read(self.source, self.bucket, key) != read(self.destination, self.bucket, key) and not imported.code:
                if "does not list" not in imported.output:
                    raise Violation("import-omits-key", f"{key} differs after: {imported.output}")
                if f'"{key}"' not in warnings and key not in self.forgotten | self.excluded:
                    raise Violation("check-misses-hidden-key", f"{key} is lost after: {warnings}")
                self.forgotten.add(key)
        self.replicate(self.source, self.destination, copies_existing=copies_existing)
        self.tampered, self.excluded = set(), set() if copies_existing else set(KEYS)

    def target(self) -> Any:
        return next(target for target in self.source.admin.targets() if target["name"] == self.bucket)

    def audit(self) -> str:
        """Waits until replication has caught up, and compares the claims. Returns the check's output."""
        self.destination.start()
        if not within_limit(lambda: (target := self.target())["state"] == "active" and target["backlog"] == 0):
            raise Violation("never-catches-up", str(self.target()))
        self.journal.note("caught up")
        self.journal.counts["claims compared"] += 2
        existing = {key for key in KEYS if self.versions(key)}
        compared = set(KEYS) - self.excluded - (self.forgotten - existing)
        readings = {
            key: (read(self.source, self.bucket, key), read(self.destination, self.bucket, key)) for key in KEYS
        }
        self.require_history()
        has_dropped = self.target()["dropped"] > 0
        for key in sorted(compared - self.tampered):
            if not agree(*readings[key], only_bytes=has_dropped):
                raise Violation("caught-up-but-different", f"{key}: {str(readings[key])[:600]}")
        checked = self.source.run("s3", "replication", "check", self.bucket, "--json")
        if checked.code == 0:
            counts = json.loads(checked.stdout.splitlines()[-1])
            if sum(counts.get(name, 0) for name in COUNTS) != len(existing):
                raise Violation("check-skips-keys", f"{len(existing)} keys, but {counts}")
            for key in sorted(compared & existing):
                if not agree(*readings[key], only_bytes=False):
                    raise Violation("checked-but-different", f"{key}: {str(readings[key])[:600]}")
        return checked.output

    def require_history(self) -> None:
        for (key, version), was_held in self.seen.items():
            found = find(self.destination, self.bucket, key, VersionId=version)
            if found is None or (was_held and found.get("ObjectLockLegalHoldStatus") != "ON"):
                raise Violation("hold-lifted" if found else "version-lost", f"{key}, version {version}")
        for key in KEYS:
            if found := find(self.destination, self.bucket, key):
                self.seen[key, found["VersionId"]] = found.get("ObjectLockLegalHoldStatus") == "ON"


def agree(ours: Reading | None, theirs: Reading | None, *, only_bytes: bool) -> bool:
    """The destination may have a hold of its own."""
    if ours is None or theirs is None:
        return ours == theirs
    return ours.body == theirs.body and (only_bytes or ours._replace(is_held=ours.is_held or theirs.is_held) == theirs)
