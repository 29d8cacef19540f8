"""What the comparisons of policies with MinIO share: the seed, both stores, and the verdict.

Everything runs in a network namespace that has only loopback, which needs iproute2, and root or user namespaces.
"""

import argparse
import base64
import os
import subprocess
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from enum import Enum
from functools import cached_property
from pathlib import Path

from botocore.exceptions import ClientError
from connection import ALLOWED, DENIED

from dulse_process import Dulse, new_master_keys
from entry import run_check
from expectations import Expectations
from isolation import isolate
from launcher import run
from programs import MINIO_RELEASES, find_program, read_version
from s3_endpoints import Minio


class DocumentedDifference(Enum):
    """A way in which MinIO departs from a rule of AWS that dulse follows. `source` is the page with the rule."""

    def __init__(self, minio: str, aws: str, source: str) -> None:
        self.minio, self.aws, self.source = minio, aws, source

    def __str__(self) -> str:
        return f"{self.name.lower().replace('_', '-')}: on MinIO, {self.minio}; on AWS, {self.aws} ({self.source})"


class Stores:
    """The MinIO and the dulse servers that a comparison starts. All have a master key, and stop together."""

    def __init__(self, scratch: Path, minio_program: str, mc_program: str, cleanup: ExitStack) -> None:
        self.scratch, self.mc_program, self.cleanup = scratch, mc_program, cleanup
        self.minio_program = minio_program
        self.master_keys = new_master_keys(scratch / "master-keys")

    @cached_property
    def minio(self) -> Minio:
        return self.start_minio()

    def start_minio(self, *drives: Path) -> Minio:
        key = {"MINIO_KMS_SECRET_KEY": f"default:{base64.b64encode(os.urandom(32)).decode()}"}
        minio = Minio(self.scratch / "minio", self.minio_program, settings=key, drives=drives)
        return self.cleanup.enter_context(minio)

    def start_dulse(self, name: str, *flags: str, settings: Mapping[str, str] = {}) -> Dulse:
        dulse = Dulse(self.scratch / name, *flags, settings={**self.master_keys, **settings})
        return self.cleanup.enter_context(dulse)

    def import_into(self, dulse: Dulse, *arguments: str) -> subprocess.CompletedProcess[str]:
        return dulse.admin.attempt("s3", "import", self.minio.url, *self.minio.key_flags("source-"), *arguments)


def expect_both_decisions(expect: Expectations, what: str, decisions: Counter[str], min_share: float) -> None:
    """Agreement means little if nearly every request gets the same decision."""
    total = decisions[ALLOWED] + decisions[DENIED]
    for decision in (ALLOWED, DENIED):
        if decisions[decision] < min_share * total:
            expect.fail(f"only {decisions[decision]} of {total} {what} were {decision}")


def drive(parser: argparse.ArgumentParser, compare: Callable[[argparse.Namespace, Stores, Expectations], None]) -> None:
    """Adds --seed to the options, runs `compare`, and exits with 1 if it has recorded a failure."""

    def main() -> int:
        parser.add_argument("--seed", type=int, default=1)
        options = parser.parse_args()
        scratch = Path(os.environ["SCRATCH"])
        # They are installed while there is a network.
        minio_program = find_program(MINIO_RELEASES[getattr(options, "minio", "newest")])
        mc_program = find_program("mc")
        isolate(scratch)
        # Both stores sync every write, which on a disk would take most of the time.
        run("mount", "-t", "tmpfs", "tmpfs", scratch)
        print(f"seed {options.seed}, MinIO {read_version('minio', minio_program)}")
        expect = Expectations()
        with ExitStack() as cleanup:
            compare(options, Stores(scratch, minio_program, mc_program, cleanup), expect)
        print(f"{expect.violated} failures")
        return 1 if expect.violated else 0

    run_check(main, ClientError)
