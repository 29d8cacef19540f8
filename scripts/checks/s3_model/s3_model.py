"""Calls every operation of botocore's S3 model with every input member, and compares with a classification.

    scripts/check s3-model [--quick] [OPERATION]...

Members are set one at a time on a valid request, nested ones too, and enums to each value. classification.toml says
what must happen. The check fails on anything unclassified, so a newer botocore shows what S3 has added.

--quick still sets every member, but tries one enum value per outcome, and compares the bucket's state only around
refused members, not around wrong values of implemented ones.
"""

import argparse
import contextlib
import os
import re
import sys
import tomllib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from botocore.exceptions import BotoCoreError

import event_probes  # noqa: F401
import probes
import replication_probes  # noqa: F401
import security_probes  # noqa: F401
import website_probes  # noqa: F401
from dulse_process import Dulse, new_master_keys
from entry import run_check
from fixture import SENT, TARGET, Fixture
from gateway import Gateway, Mismatch, checksum
from process import ScriptError
from shapes import MASTER_KEY, leaves

IMPLEMENTED, HARMLESS, UNCLASSIFIED = "implemented", "harmless", "unclassified"


def is_error(verdict: str) -> bool:
    return verdict[:3].isdigit()


class Classification:
    def __init__(self) -> None:
        tables = tomllib.loads(Path(__file__).with_name("classification.toml").read_text(encoding="utf-8"))
        self.verdicts: dict[tuple[str, str], str] = {}
        for table, groups in tables.items():
            for verdict, names in groups.items():
                for name in names.split():
                    if (table, name) in self.verdicts:
                        raise ScriptError(f"classification.toml lists {name} twice in [{table}]")
                    self.verdicts[table, name] = verdict
        self.unused = set(self.verdicts)

    def operation(self, name: str) -> str:
        self.unused.discard(("operations", name))
        return self.verdicts.get(("operations", name), UNCLASSIFIED)

    def member(self, operation: str, path: str, value: Any) -> str:
        parents = [path[: dot.end()] + "*" for dot in re.finditer(r"\.", path)]
        whole = self.operation(operation)
        for table in (operation,) if is_error(whole) else (operation, "members"):
            for name in (f"{path}={value}", *(f"{parent}={value}" for parent in parents), path, *reversed(parents)):
                if verdict := self.verdicts.get((table, name)):
                    self.unused.discard((table, name))
                    return verdict
        return whole if is_error(whole) else UNCLASSIFIED


class Run:
    def __init__(self, gateway: Gateway, quick: bool) -> None:
        self.gateway, self.quick, self.classification = gateway, quick, Classification()
        self.cases: Counter[str] = Counter()
        self.members = self.failures = 0

    def fail(self, name: str, message: object) -> None:
        self.failures += 1
        print(f"FAILED {name}: {message}", flush=True)

    @contextlib.contextmanager
    def reporting(self, name: str) -> Iterator[None]:
        try:
            yield
        except (Mismatch, BotoCoreError) as error:
            self.fail(name, error)

    def check(self, operation: str) -> None:
        whole = self.classification.operation(operation)
        if whole != IMPLEMENTED and not is_error(whole):
            raise Mismatch(whole)
        # Refused requests change nothing, so they share a fixture and one comparison of its state.
        shared = Fixture(self.gateway, operation)
        with shared.unchanged():
            if is_error(whole):
                shared.fails(None, whole)
            for path, values in leaves(shared.shape):
                self.members += 1
                self.check_member(shared, path, values[:1] if is_error(whole) else values)

    def check_member(self, shared: Fixture, path: str, values: list[Any]) -> None:
        operation, tried = shared.operation, set()
        for value in values:
            verdict = self.classification.member(operation, path, value)
            if self.quick and verdict in tried:
                continue
            tried.add(verdict)
            self.cases["refused" if is_error(verdict) else verdict] += 1
            with self.reporting(f"{operation}.{path}" + (f"={value}" if len(values) > 1 else "")):
                if is_error(verdict):
                    check_refused(shared, path, value, verdict)
                else:
                    check_accepted(Fixture(self.gateway, operation, path, self.quick), value, verdict)


def check_refused(fixture: Fixture, path: str, value: Any, error: str) -> None:
    fixture.path = path
    if path in ("Bucket", "Key", "UploadId", "PartNumber"):
        value = fixture.base.get(path, value)
    elif re.fullmatch(probes.DIGEST, fixture.member):
        value = checksum(fixture.member.removeprefix("Checksum"), SENT)
    elif path == "ContentLength":
        value = 0
    fixture.fails(value, error)


def check_accepted(fixture: Fixture, value: Any, verdict: str) -> None:
    if verdict == HARMLESS:
        fixture.send(value)
    elif verdict != IMPLEMENTED:
        raise Mismatch(verdict)
    elif probe := probes.find(f"{fixture.operation}.{fixture.path}"):
        probe(fixture, value)
    else:
        raise Mismatch("classified as implemented, but no probe observes its effect")


@contextlib.contextmanager
def dulse_with_master_keys(scratch: Path) -> Iterator[Gateway]:
    server = Dulse(scratch / "dulse", settings=new_master_keys(scratch / "master-keys", MASTER_KEY))

    def encrypts(name: str) -> bool:
        headers = {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": name}
        return bool(server.s3.call("PUT", "ready/key", headers=headers)[0] == 200)

    def add_paused_target(name: str, *options: str) -> None:
        server.admin("s3", "target", "add", name, *options)
        server.admin("s3", "target", "pause", name)

    def add_s3_target(bucket: str) -> None:
        add_paused_target(bucket, "--s3=http://store.invalid", f"--bucket={bucket}", *server.key_flags())

    with server:
        server.wait_until("it creates a bucket", lambda: server.s3.call("PUT", "ready")[0] == 200)
        server.wait_until("the master keys are active", lambda: encrypts("default") and encrypts(MASTER_KEY))
        add_paused_target(TARGET, "--webhook=http://hook.invalid/")
        yield Gateway(server.s3_port, add_s3_target)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("operations", nargs="*", metavar="OPERATION")
    parser.add_argument("--quick", action="store_true")
    options = parser.parse_args()
    selected = options.operations
    with dulse_with_master_keys(Path(os.environ["SCRATCH"])) as gateway:
        run = Run(gateway, options.quick)
        known = run.gateway.model.operation_names
        if unknown := set(selected) - set(known):
            parser.error(f"not in the S3 model: {', '.join(sorted(unknown))}")
        for operation in selected or known:
            with run.reporting(operation):
                run.check(operation)
    if not selected:
        for table, name in sorted(run.classification.unused):
            run.fail(f"[{table}] {name}", "classified, but matches nothing")
    cases = ", ".join(f"{count} {verdict}" for verdict, count in sorted(run.cases.items()))
    print(f"{len(selected or known)} operations, {run.members} members; cases: {cases}; {run.failures} failures")
    sys.exit(1 if run.failures else 0)


if __name__ == "__main__":
    run_check(main)
