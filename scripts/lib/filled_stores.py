"""Stores with very many objects. Each is filled once, and every run gets a copy."""

import argparse
import contextlib
import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import s3_bulk
from catalog_deployment import CatalogDeployment
from launcher import run
from postgres import Postgres
from release import BUILDS, binary_of
from servers import say

BACKENDS = ("embedded", "postgres")
BUCKET = "bulk"
POSTGRES_SETTINGS = {"shared_buffers": "512MB", "max_wal_size": "512MB"}


class Store(CatalogDeployment):
    """A server that is not started yet, and a database that starts when it is first used."""

    def __init__(self, directory: Path, build: str, volume_size: str) -> None:
        super().__init__(0, binary=binary_of(build), directory=directory)
        # A scrub or a vacuum would take the cores from a measurement.
        self.server.flags += [f"--volume-size-limit={volume_size}", "--scrub-interval=0", "--garbage-threshold=1"]
        self._postgres: Postgres | None = None

    @property
    def postgres(self) -> Postgres:
        if not self._postgres:
            self._postgres = self.enter_context(Postgres(self.directory / "postgres", POSTGRES_SETTINGS))
        return self._postgres

    def start_on(self, backend: str) -> None:
        self.start(self.postgres.url() if backend == "postgres" else None)

    def cpu_seconds(self) -> float:
        """Of the server and the database."""
        return float(self.server.cpu_seconds()) + (self._postgres.cpu_seconds() if self._postgres else 0)


@dataclass(frozen=True)
class FilledStores:
    """A larger store is grown from a smaller one, and one with PostgreSQL is migrated from the embedded one."""

    directory: Path
    filled_by: str
    volume_size: str

    @staticmethod
    def add_options(parser: argparse.ArgumentParser) -> None:
        parser.add_argument("--builds", choices=BUILDS, nargs="+", default=BUILDS)
        parser.add_argument("--filled-by", choices=BUILDS, default="released")
        parser.add_argument("--keep", type=Path, default=os.environ["SCRATCH"])
        parser.add_argument("--volume-size", default="1GB")

    @staticmethod
    def from_options(parser: argparse.ArgumentParser, options: argparse.Namespace) -> FilledStores:
        if options.filled_by == "current" and "released" in options.builds:
            parser.error("the release cannot open a store of the current build: add --builds current")
        directory = options.keep.resolve() / f"{options.filled_by}-{options.volume_size}"
        directory.mkdir(parents=True, exist_ok=True)
        return FilledStores(directory, options.filled_by, options.volume_size)

    @contextlib.contextmanager
    def running(self, objects: int, backend: str, build: str) -> Iterator[Store]:
        """A copy, at the highest feature level of `build`."""
        with (self.directory / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            original = self._migrated(objects) if backend == "postgres" else self._filled(objects)
        with self.temporary(build, original) as store:
            store.start_on(backend)
            if build != self.filled_by:
                store.finalize_upgrade()
            yield store

    @contextlib.contextmanager
    def temporary(self, build: str, original: Path | None = None) -> Iterator[Store]:
        """An empty store or a copy, which is not started yet."""
        with tempfile.TemporaryDirectory(dir=os.environ["SCRATCH"]) as name:
            directory = Path(name)
            if original:
                run("cp", "-aT", "--reflink=auto", original, directory)
            # PostgreSQL may run as another user.
            for parent in (directory, directory.parent):
                parent.chmod(0o711)
            with Store(directory, build, self.volume_size) as store:
                yield store

    def _filled(self, objects: int) -> Path:
        kept = self.directory / f"embedded-{objects}"
        if not kept.exists():
            sizes = (int(path.name.removeprefix("embedded-")) for path in self.directory.glob("embedded-*"))
            stored = max((size for size in sizes if size < objects), default=0)
            with self._preparing(kept, self._filled(stored) if stored else None) as store:
                s3_bulk.store(store.server.s3, BUCKET, objects - stored, first=stored)
        return kept

    def _migrated(self, objects: int) -> Path:
        kept = self.directory / f"postgres-{objects}"
        if not kept.exists():
            with self._preparing(kept, self._filled(objects)) as store:
                store.start_on("postgres")
                say(store.admin("s3", "catalog", "migrate", "--to=postgres", f"--catalog-url={store.postgres.url()}"))
                store.postgres.sql("VACUUM ANALYZE")
        return kept

    @contextlib.contextmanager
    def _preparing(self, kept: Path, original: Path | None) -> Iterator[Store]:
        """The store becomes `kept` only once it is complete and stopped."""
        partial = self.directory / "partial"
        shutil.rmtree(partial, ignore_errors=True)
        with self.temporary(self.filled_by, original) as store:
            store.start_on("embedded")
            yield store
            store.server.stop()
            store.close()
            # Unlike `shutil.move`, this keeps the owners across file systems.
            run("mv", "-T", store.directory, partial)
        partial.rename(kept)
