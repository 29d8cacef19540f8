"""Judges the decisions of both stores by what the import printed, and reports the differences."""

import re
from collections import Counter, defaultdict
from typing import NamedTuple

from connection import ALLOWED, DENIED
from tenant_probes import ANONYMOUS_PROBES, PROBES, SHARED, Probe
from tenants import Holder, Tenant

from expectations import Expectations

SAME, NAMED, REFUSED = "the same", "lost and named", "lost with a key that was not copied or is disabled"
GAINED, LOST = "gained", "lost and not named"
GENERAL, EXISTENCE = "lost and named for every key", "showed that a bucket does not exist"
LISTED_POLICIES = 12
EVERY_OPERATION = "every operation"
# The only probes that the import's line about every key excuses, with the words that it must have.
GENERAL_NOTICES = {
    "PutObject hold": "uploads with a legal hold",
    "CreateMultipartUpload hold": "uploads with a legal hold",
    "HeadObject shows hold": "the lock headers of a read",
    "HeadObject shows retention": "the lock headers of a read",
    "DeleteObject version needless bypass": "deletes of versions that ask to bypass governance",
}


class Notices(NamedTuple):
    """What the import printed about one tenant."""

    stricter: set[str]
    refusals: list[str]
    excused_probes: set[str]


def read_notices(output: str, tenant: Tenant) -> Notices:
    subjects = "import warning:" if tenant.holder is Holder.BUCKET else "(?:policy|group|user|service account)"
    lines = "\n".join(re.findall(rf"\b{subjects} {tenant.name}\b.*", output))
    lists = re.findall(r"stricter than on MinIO for (.*)", lines)
    stricter = {operation for names in lists for operation in names.split(", ")}
    general = "".join(re.findall(r"every key: stricter than on MinIO for .*", output))
    excused = {name for name, words in GENERAL_NOTICES.items() if words in general}
    return Notices(stricter, re.findall(r".*: (?:not copied|disabled).*", lines), excused)


class Verdict:
    def __init__(self, not_in_release: set[str]) -> None:
        self.not_in_release = not_in_release
        self.counts, self.named, self.only_in_dulse = Counter[str](), Counter[str](), Counter[str]()
        self.of_minio = Counter[tuple[Probe, str]]()
        # By the probe's name and the kind of difference.
        self.violations: dict[tuple[str, str], list[Tenant]] = defaultdict(list)

    def is_compared(self, probe: Probe) -> bool:
        return probe.is_in_minio and probe.operation not in self.not_in_release

    def add(self, tenant: Tenant, notices: Notices, probe: Probe, ours: str, theirs: str) -> None:
        self.of_minio[probe, theirs] += 1
        # Anonymous clients can lose only what the bucket's own policy gave them, or what a key shared with a new one.
        is_named_for_bucket = tenant.holder is Holder.BUCKET and probe.operation in notices.stricter
        operation = "PutBucketPolicy" if probe in ANONYMOUS_PROBES and not is_named_for_bucket else probe.operation
        if not {ours, theirs} <= {ALLOWED, DENIED}:
            self.violations[probe.name, f"dulse: {ours}; MinIO: {theirs}"].append(tenant)
        elif ours == theirs:
            self.counts[SAME] += 1
        elif ours == DENIED and notices.refusals:
            self.counts[REFUSED] += 1
        elif ours == ALLOWED and probe.name == "HeadBucket missing":
            self.counts[EXISTENCE] += 1
        elif ours == DENIED and probe.name in notices.excused_probes:
            self.counts[GENERAL] += 1
        elif ours == DENIED and {operation, EVERY_OPERATION} & notices.stricter:
            self.counts[NAMED] += 1
            self.named[operation] += 1
        else:
            kind = GAINED if ours == ALLOWED else LOST
            self.counts[kind] += 1
            self.violations[probe.name, kind].append(tenant)

    def add_only_in_dulse(self, tenant: Tenant, probe: Probe, ours: str) -> None:
        self.only_in_dulse[probe.name] += ours == ALLOWED
        if ours not in (ALLOWED, DENIED):
            self.violations[probe.name, f"dulse: {ours}"].append(tenant)

    def add_keys(self, tenant: Tenant, ours: set[str], theirs: set[str]) -> None:
        # Only dulse was sent the requests that MinIO does not implement.
        if different := sorted((ours ^ theirs) - {SHARED.partition("/")[2]}):
            self.violations["the bucket's keys", f"only one store has {different}"].append(tenant)

    def one_sided_probes(self) -> list[str]:
        """Those that MinIO never allowed, or never denied."""
        compared = filter(self.is_compared, PROBES)
        return [
            probe.name for probe in compared if not (self.of_minio[probe, ALLOWED] and self.of_minio[probe, DENIED])
        ]

    def report(self, expect: Expectations) -> None:
        for (name, kind), tenants in sorted(self.violations.items()):
            tenants.sort(key=lambda tenant: len(str(tenant.statements)))
            numbers = " ".join(str(tenant.number) for tenant in tenants[:LISTED_POLICIES])
            expect.fail(f"{name}: {kind}, for {len(tenants)} keys ({numbers})\n  the shortest is {tenants[0]}")
        print(f"keys that may do what MinIO does not implement: {_listed(self.only_in_dulse)}")
        print(f"{NAMED}: {_listed(self.named)}")
        allowed = sum(count for (_, decision), count in self.of_minio.items() if decision == ALLOWED)
        print(f"{self.of_minio.total()} requests to each store, of which MinIO allowed {allowed}")
        print(
            ", ".join(
                f"{self.counts[kind]} {kind}" for kind in (SAME, EXISTENCE, GENERAL, NAMED, REFUSED, LOST, GAINED)
            )
        )


def _listed(counts: Counter[str]) -> str:
    return ", ".join(f"{name} {count}" for name, count in counts.most_common()) or "none"
