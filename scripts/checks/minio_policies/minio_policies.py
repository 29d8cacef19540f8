"""Replaces a MinIO that has random policies by `dulse minio`, and compares what clients can do in both stores.

    scripts/check minio-policies [--seed N] [--policies N] [--only N...] [--minio oldest|newest]

    --seed N      seed of the policies (default 1)
    --policies N  how many (default 200)
    --only N...   only the policies with these numbers, to repeat a failure
    --minio       which of conda-forge's releases with this format (default newest)

Users, groups, service accounts and buckets hold the policies, under names that only MinIO accepts too. Each key, or for
a bucket's policy an anonymous client, sends every operation of the route table to both stores, some with a leading
slash. Then an anonymous client tries what the key may have shared. dulse must allow nothing that MinIO denies. If it
denies what MinIO allows, the import must have named that operation for one of the key's policies, or reported the key
as not copied or disabled. After the same decisions, both buckets must have the same keys. Operations that MinIO does
not implement are counted, and judged by the anonymous requests. That a bucket does not exist is public, as on AWS, and
is also counted apart.

MinIO evaluates NotAction, but cannot store it. Such a policy is imported with a list of the other actions, and then
replaced in both stores through MinIO's admin API. So is a user's or group's policy with a Principal, which MinIO drops.

The root key also uploads, copies, posts forms, completes multipart uploads and creates buckets with each canned ACL. In
both stores, root must succeed, and an anonymous client and a user without permissions must be denied afterwards.

Needs iproute2, and root or user namespaces: everything runs in a network namespace that has only loopback. MINIO,
MINIO_OLDEST and MC name MinIO's programs; missing ones are installed with micromamba.
"""

import argparse
import json
import re
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import quote

from canned_acls import probe_canned_acls
from connection import ALLOWED, ANONYMOUS, DENIED, ROOT, Connection
from policy_driver import Stores, drive
from tenant_probes import ACCESS_PROBES, ANONYMOUS_PROBES, DATA, OF_SHARED, PROBES, SHARING_PROBES, Probe
from tenant_takeover import CONTROL, take_over
from tenant_trial import Trial
from tenant_verdict import EVERY_OPERATION, Notices, Verdict, read_notices
from tenants import Holder, Tenant, has_not_action, has_principal

from aws_clients import Credentials
from entry import positive
from expectations import Expectations
from process import ScriptError
from programs import MINIO_RELEASES

ROUTES = Path(__file__).resolve().parents[3] / "s3/gateway/src/api/routes.rs"
FULL_RUN = 200
# Without a limit, an import that copied nothing, or warned of everything, would pass.
MAX_EXCUSED_SHARE = 0.05
# It serves the first as GetObject, and has only a stub for the second.
NOT_IN_RELEASE = {"oldest": {"GetObjectAttributes", "GetBucketCors"}, "newest": set()}


def require_all_operations() -> None:
    # POST uploads have no route.
    operations = {"PostObject", *re.findall(r'\boperation\(\s*"(\w+)"', ROUTES.read_text())}
    if unmatched := operations ^ {probe.operation for probe in PROBES}:
        raise ScriptError(f"only one of {ROUTES.name} and tenant_probes.py has {', '.join(sorted(unmatched))}")
    print(f"{len(operations)} operations, {len(PROBES)} signed and {len(ANONYMOUS_PROBES)} anonymous probes")


def probe_as_root(dulse: Connection, minio: Connection, expect: Expectations) -> None:
    """Root can do everything, except in MinIO what is declared as not implemented there."""
    our_trial, their_trial = Trial(dulse, CONTROL), Trial(minio, CONTROL)
    for probe in PROBES:
        ours, theirs = our_trial.decide(ROOT, probe), their_trial.decide(ROOT, probe)
        # MinIO acknowledges that one to everybody, and does nothing.
        is_acknowledged = probe.is_in_minio or probe.name == "DeleteBucketWebsite"
        if ours != ALLOWED or (theirs == ALLOWED) != is_acknowledged:
            expect.fail(f"in root's buckets, {probe.name}: dulse: {ours}; MinIO: {theirs}")
    if different := our_trial.keys() ^ their_trial.keys():
        expect.fail(f"in root's bucket, only one store has {sorted(different)}")
    for probe in ANONYMOUS_PROBES:
        if (ours := our_trial.decide(ANONYMOUS, probe)) != (ALLOWED if probe in OF_SHARED else DENIED):
            expect.fail(f"in root's buckets, {probe.name}: dulse: {ours}")


def restore_unstored_elements(trial: Trial, tenant: Tenant) -> None:
    of_user, of_group, _ = tenant.policies()
    for name, statements in ((tenant.user, of_user), (tenant.group, of_group)):
        if has_not_action(statements) or has_principal(statements):
            document = json.dumps(tenant.document(statements))
            trial.as_root("PUT", f"minio/admin/v3/add-canned-policy?name={quote(name)}", body=document)


def probe_as_tenant(dulse: Connection, minio: Connection, tenant: Tenant, notices: Notices, verdict: Verdict) -> None:
    ours, theirs = Trial(dulse, tenant.name), Trial(minio, tenant.name)
    if not notices.refusals:
        restore_unstored_elements(ours, tenant)
        restore_unstored_elements(theirs, tenant)

    def send(key: Credentials, probes: Iterable[Probe]) -> bool:
        """Whether the stores agreed on all."""
        is_same = True
        for probe in probes:
            if verdict.is_compared(probe):
                decisions = ours.decide(key, probe), theirs.decide(key, probe)
                verdict.add(tenant, notices, probe, *decisions)
                is_same &= decisions[0] == decisions[1]
            else:
                verdict.add_only_in_dulse(tenant, probe, ours.decide(key, probe))
        return is_same

    is_anonymous = tenant.holder is Holder.BUCKET
    # MinIO takes no form without a signature.
    probes = (probe for probe in ACCESS_PROBES if not (is_anonymous and probe.operation == "PostObject"))
    if send(tenant.credentials, probes):
        verdict.add_keys(tenant, ours.keys(), theirs.keys())
    if not is_anonymous:
        for trial in (ours, theirs):
            trial.as_root("DELETE", f"{DATA}?policy")
    send(tenant.credentials, SHARING_PROBES)
    send(ANONYMOUS, ANONYMOUS_PROBES)


def report(verdict: Verdict, notices: list[Notices], expect: Expectations) -> None:
    verdict.report(expect)
    refusals = [notice.refusals[0] for notice in notices if notice.refusals]
    named = [notice.stricter for notice in notices if notice.stricter]
    wholly = sum(EVERY_OPERATION in operations for operations in named)
    print(f"the import named operations for {len(named)} of {len(notices)} keys, and {EVERY_OPERATION} for {wholly}")
    print(f"{len(refusals)} keys were not copied or are disabled", *refusals, sep="\n  ")
    if len(notices) >= FULL_RUN:
        for name in verdict.one_sided_probes():
            expect.fail(f"{name}: MinIO's decision never varied")
    if len(refusals) + wholly > MAX_EXCUSED_SHARE * max(len(notices), FULL_RUN):
        expect.fail(f"more than {MAX_EXCUSED_SHARE:.0%} of the keys are excused from {EVERY_OPERATION}")


def compare(options: argparse.Namespace, stores: Stores, expect: Expectations) -> None:
    require_all_operations()
    numbers = sorted(set(options.only or range(1, options.policies + 1)))
    tenants, ours, theirs, log = take_over(stores, options.seed, numbers)
    notices = [read_notices(log, tenant) for tenant in tenants]
    probe_as_root(ours, theirs, expect)
    probe_canned_acls(ours, theirs, expect)
    verdict = Verdict(NOT_IN_RELEASE[options.minio])
    for tenant, of_tenant in zip(tenants, notices, strict=True):
        probe_as_tenant(ours, theirs, tenant, of_tenant, verdict)
    of_keys = [tenant.statements for tenant in tenants if tenant.holder is not Holder.BUCKET]
    print(f"{sum(map(has_principal, of_keys))} of {len(of_keys)} keys' policies name a principal")
    report(verdict, notices, expect)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check minio-policies")
    parser.add_argument("--policies", type=positive(int), default=FULL_RUN)
    parser.add_argument("--only", type=positive(int), nargs="+")
    parser.add_argument("--minio", choices=MINIO_RELEASES, default="newest")
    drive(parser, compare)


if __name__ == "__main__":
    main()
