"""Imports keys with random policies from MinIO, and compares what they can do in both stores.

    scripts/check minio-policies [--seed N] [--policies N] [--only N...]

    --seed N      seed of the policies (default 1)
    --policies N  how many (default 200)
    --only N...   only the policies with these numbers, to repeat a failure

Users, groups and service accounts hold the policies. After `dulse s3 import --users`, each key sends every operation
of the route table to both stores, and then an anonymous client tries what the key may have shared. dulse must allow
nothing that MinIO denies. If it denies what MinIO allows, the import must have named that operation for one of the
key's policies, or reported the key as not copied or disabled. Operations that MinIO does not implement are counted,
and judged by the anonymous requests. That a bucket does not exist is public, as on AWS, and is also counted apart.

MinIO evaluates NotAction, but cannot export it. Such a policy is imported with a list of the other actions, and then
replaced in both stores through MinIO's admin API.

Needs iproute2, and root or user namespaces: everything runs in a network namespace that has only loopback. MINIO and
MC name MinIO's server and client; missing ones are installed with micromamba.
"""

import argparse
import json
import re
from pathlib import Path

from connection import ALLOWED, ANONYMOUS, ROOT, Connection
from policy_driver import Stores, drive
from tenant_probes import ANONYMOUS_PROBES, DATA, PROBES, WITH_LOCK
from tenant_trial import Trial
from tenant_verdict import EVERY_OPERATION, Notices, Verdict, read_notices
from tenants import PLACEHOLDER, Tenant, has_not_action, iam_archive, random_tenant

from dulse_process import Dulse
from entry import positive
from expectations import Expectations
from launcher import output_of
from process import ScriptError

ROUTES = Path(__file__).resolve().parents[3] / "s3/gateway/src/api/routes.rs"
FULL_RUN = 200
# Without a limit, an import that copied nothing, or warned of everything, would pass.
MAX_EXCUSED_SHARE = 0.05
# Names the buckets in which root sends the probes.
CONTROL = "control"


def require_all_operations() -> None:
    # POST uploads have no route.
    operations = {"PostObject", *re.findall(r'\boperation\(\s*"(\w+)"', ROUTES.read_text())}
    if unmatched := operations ^ {probe.operation for probe in PROBES}:
        raise ScriptError(f"only one of {ROUTES.name} and tenant_probes.py has {', '.join(sorted(unmatched))}")
    print(f"{len(operations)} operations, {len(PROBES)} signed and {len(ANONYMOUS_PROBES)} anonymous probes")


def populate(minio: Connection, tenants: list[Tenant]) -> None:
    response = minio.send(ROOT, "PUT", "minio/admin/v3/import-iam-v2", body=iam_archive(tenants))
    if response.status != 200 or '"failed":{}' not in response.body:
        raise ScriptError(f"MinIO refused identities: {response.status} {response.body[-2000:]}")
    for name in (CONTROL, *(tenant.name for tenant in tenants)):
        Trial(minio, name).as_root("PUT", DATA, WITH_LOCK)


def import_users(stores: Stores, dulse: Dulse, tenants: list[Tenant]) -> list[Notices]:
    # The buckets come first, so that the second exit status is about the identities.
    output_of(stores.import_into(dulse))
    done = stores.import_into(dulse, "--users", PLACEHOLDER.sub(CONTROL, DATA))
    notices = [read_notices(done.stdout, tenant) for tenant in tenants]
    if done.returncode != int(any(notice.refusals for notice in notices)):
        raise ScriptError(f"the import exited with {done.returncode}:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return notices


def probe_as_root(dulse: Connection, minio: Connection, expect: Expectations) -> None:
    """Root can do everything, except in MinIO what is declared as not implemented there."""
    our_trial, their_trial = Trial(dulse, CONTROL), Trial(minio, CONTROL)
    for probe in PROBES:
        ours, theirs = our_trial.decide(ROOT, probe), their_trial.decide(ROOT, probe)
        if ours != ALLOWED or (theirs == ALLOWED) != probe.is_in_minio:
            expect.fail(f"in root's buckets, {probe.name}: dulse: {ours}; MinIO: {theirs}")
    for probe in ANONYMOUS_PROBES:
        if (ours := our_trial.decide(ANONYMOUS, probe)) != ALLOWED:
            expect.fail(f"in root's buckets, {probe.name}: dulse: {ours}")


def restore_not_action(trial: Trial, tenant: Tenant) -> None:
    of_user, of_group, _ = tenant.policies()
    for name, statements in ((tenant.name, of_user), (tenant.group, of_group)):
        if has_not_action(statements):
            document = json.dumps(tenant.document(statements))
            trial.as_root("PUT", f"minio/admin/v3/add-canned-policy?name={name}", body=document)


def probe_as_tenant(dulse: Connection, minio: Connection, tenant: Tenant, notices: Notices, verdict: Verdict) -> None:
    ours, theirs = Trial(dulse, tenant.name), Trial(minio, tenant.name)
    if not notices.refusals:
        restore_not_action(ours, tenant)
        restore_not_action(theirs, tenant)
    for key, probes in ((tenant.credentials, PROBES), (ANONYMOUS, ANONYMOUS_PROBES)):
        for probe in probes:
            if probe.is_in_minio:
                verdict.add(tenant, notices, probe, ours.decide(key, probe), theirs.decide(key, probe))
            else:
                verdict.add_only_in_dulse(tenant, probe, ours.decide(key, probe))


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
    tenants = [random_tenant(options.seed, number) for number in numbers]
    dulse = stores.start_dulse("dulse")
    ours, theirs = Connection(dulse.s3.address), Connection(stores.minio.s3.address)
    populate(theirs, tenants)
    notices = import_users(stores, dulse, tenants)
    probe_as_root(ours, theirs, expect)
    verdict = Verdict()
    for tenant, of_tenant in zip(tenants, notices, strict=True):
        probe_as_tenant(ours, theirs, tenant, of_tenant, verdict)
    report(verdict, notices, expect)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check minio-policies")
    parser.add_argument("--policies", type=positive(int), default=FULL_RUN)
    parser.add_argument("--only", type=positive(int), nargs="+")
    drive(parser, compare)


if __name__ == "__main__":
    main()
