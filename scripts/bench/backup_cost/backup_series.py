"""A backup directory of a filled store, the changes between its runs, and what it must then contain."""

import hashlib
import json
import random
from concurrent.futures import ThreadPoolExecutor

import backup_catalog
import s3_bulk
from filled_stores import BUCKET, Store
from launcher import run
from process import ScriptError
from s3_client import S3
from s3_sample import call

# The last one goes on with generations, and so would every command after it in the same directory.
COMMANDS = {
    "backup": ("backup", "create"),
    "mirror": ("backup", "mirror", "--once", "--name=standby"),
    "named": ("backup", "create", "--name=nightly"),
}
SINGLE_GENERATION_COMMANDS = ("backup", "mirror")
CHANGES = 100
FORMAT_WITH_INCREMENTS = 5


class Series:
    def __init__(self, store: Store, objects: int) -> None:
        self.store, self.objects = store, objects
        self.directory = store.directory / "backup"
        # The body of each changed path, or None if it was deleted.
        self._changed: dict[str, bytes | None] = {}
        self._added: set[str] = set()
        # Every build gets the same changes.
        self._random = random.Random(0)

    def run(self, command: str) -> None:
        # Only a mirror begins a directory without generations.
        is_first_backup = command == "backup" and not self.directory.exists()
        words = ("backup", "mirror", "--once") if is_first_backup else COMMANDS[command]
        self.store.admin(*words, self.directory)

    def change(self) -> None:
        """Adds, overwrites and deletes keys all over the bucket."""
        changes: dict[str, bytes | None] = {}
        for turn, number in enumerate(self._random.sample(range(self.objects), CHANGES)):
            path = s3_bulk.object_path(BUCKET, number)
            kind = ("add", "overwrite", "delete")[turn % 3]
            if kind == "add":
                path += "-new"
                self._added.add(path)
            changes[path] = None if kind == "delete" else self._random.randbytes(16)
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(self._write, changes, changes.values()))
        self._changed |= changes

    def verify(self) -> None:
        """An outdated backup would pass `backup verify`, so this also looks for every change."""
        run(self.store.server.binary, "backup", "verify", self.directory)
        objects, found = 0, {}
        for key, value in backup_catalog.rows(self.directory):
            if key.startswith(f"o{BUCKET}\0"):
                objects += 1
                if (path := key[1:].replace("\0", "/")) in self._changed:
                    found[path] = value
        for path, body in self._changed.items():
            if body is None and path in found:
                raise ScriptError(f"the backup still has the deleted {path}")
            if body is not None and hashlib.md5(body).hexdigest() not in found.get(path, ""):
                raise ScriptError(f"the backup lacks the last write of {path}: it has {found.get(path)}")
        deleted = sum(body is None for body in self._changed.values())
        if objects != (expected := self.objects + len(self._added) - deleted):
            raise ScriptError(f"the backup has {objects} objects, not {expected}")

    def require_increments(self, when: str) -> None:
        if not backup_catalog.increments(self.directory):
            raise ScriptError(f"{when}, the backup has no increments")
        version = json.loads((self.directory / "backup.json").read_text())["format"]
        if version < FORMAT_WITH_INCREMENTS:
            raise ScriptError(f"{when}, the backup has increments and format {version}")

    def require_restored(self, s3: S3) -> None:
        found, expected = s3_bulk.listing(s3, BUCKET), s3_bulk.listing(self.store.server.s3, BUCKET)
        if found != expected:
            raise ScriptError(f"the restored bucket has {found}, and the original {expected}")
        for path, body in self._changed.items():
            status, _, content = s3.call("GET", path)
            is_right = status == 404 if body is None else (status, content) == (200, body)
            if not is_right:
                raise ScriptError(f"the restored {path} should be {body!r}: {status} {content[:200]!r}")

    def _write(self, path: str, body: bytes | None) -> None:
        call(self.store.server.s3, "DELETE" if body is None else "PUT", path, body or b"")
