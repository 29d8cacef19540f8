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

Needs iproute2, and root or user namespaces: everything runs in a network namespace that has only loopback. MINIO names
MinIO's server; a missing one is installed with micromamba.
"""

import argparse
import base64
import json
import os
import re
from pathlib import Path

from tenant_connection import ANONYMOUS, Connection
from tenant_probes import ANONYMOUS_PROBES, DATA, PROBES, WITH_LOCK
from tenant_trial import ALLOWED, Trial
from tenant_verdict import EVERY_OPERATION, Notices, Verdict, read_notices
from tenants import PLACEHOLDER, Tenant, has_not_action, iam_archive, random_tenant

from dulse_process import Dulse, new_master_keys
from entry import positive, run_check
from isolation import isolate
from launcher import run
from process import ScriptError
from programs import find_program, read_version
from s3_endpoints import Minio
from s3_server import ACCESS_KEY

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
    response = minio.send(ACCESS_KEY, "PUT", "minio/admin/v3/import-iam-v2", body=iam_archive(tenants))
    if response.status != 200 or '"failed":{}' not in response.body:
        raise ScriptError(f"MinIO refused identities: {response.status} {response.body[-2000:]}")
    for name in (CONTROL, *(tenant.name for tenant in tenants)):
        Trial(minio, name).as_root("PUT", DATA, WITH_LOCK)


def import_users(dulse: Dulse, minio: Minio, tenants: list[Tenant]) -> list[Notices]:
    command = ("s3", "import", minio.url, *minio.key_flags("source-"))
    # The buckets come first, so that the second exit status is about the identities.
    dulse.admin(*command)
    done = dulse.admin.attempt(*command, "--users", PLACEHOLDER.sub(CONTROL, DATA))
    notices = [read_notices(done.stdout, tenant) for tenant in tenants]
    if done.returncode != int(any(notice.refusals for notice in notices)):
        raise ScriptError(f"the import exited with {done.returncode}:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return notices


def probe_as_root(dulse: Connection, minio: Connection) -> list[str]:
    """Returns the faults. Root can do everything, except in MinIO what is declared as not implemented there."""
    our_trial, their_trial, faults = Trial(dulse, CONTROL), Trial(minio, CONTROL), []
    for probe in PROBES:
        ours, theirs = our_trial.decide(ACCESS_KEY, probe), their_trial.decide(ACCESS_KEY, probe)
        if ours != ALLOWED or (theirs == ALLOWED) != probe.is_in_minio:
            faults.append(f"in root's buckets, {probe.name}: dulse: {ours}; MinIO: {theirs}")
    for probe in ANONYMOUS_PROBES:
        if (ours := our_trial.decide(ANONYMOUS, probe)) != ALLOWED:
            faults.append(f"in root's buckets, {probe.name}: dulse: {ours}")
    return faults


def restore_not_action(trial: Trial, tenant: Tenant) -> None:
    of_user, of_group, _ = tenant.policies()
    for name, statements in ((tenant.name, of_user), (tenant.group, of_group)):
        if has_not_action(statements):
            document = json.dumps(tenant.document(statements))
            trial.as_root("PUT", f"minio/admin/v3/add-canned-policy?name={name}", body=document)


def compare(dulse: Connection, minio: Connection, tenant: Tenant, notices: Notices, verdict: Verdict) -> None:
    ours, theirs = Trial(dulse, tenant.name), Trial(minio, tenant.name)
    if not notices.refusals:
        restore_not_action(ours, tenant)
        restore_not_action(theirs, tenant)
    for key, probes in ((tenant.access_key, PROBES), (ANONYMOUS, ANONYMOUS_PROBES)):
        for probe in probes:
            if probe.is_in_minio:
                verdict.add(tenant, notices, probe, ours.decide(key, probe), theirs.decide(key, probe))
            else:
                verdict.add_only_in_dulse(tenant, probe, ours.decide(key, probe))


def report(verdict: Verdict, notices: list[Notices], faults: list[str]) -> int:
    verdict.print()
    refusals = [notice.refusals[0] for notice in notices if notice.refusals]
    named = [notice.stricter for notice in notices if notice.stricter]
    wholly = sum(EVERY_OPERATION in operations for operations in named)
    print(f"the import named operations for {len(named)} of {len(notices)} keys, and {EVERY_OPERATION} for {wholly}")
    print(f"{len(refusals)} keys were not copied or are disabled", *refusals, sep="\n  ")
    if len(notices) >= FULL_RUN:
        faults += [f"{name}: MinIO's decision never varied" for name in verdict.one_sided_probes()]
    if len(refusals) + wholly > MAX_EXCUSED_SHARE * max(len(notices), FULL_RUN):
        faults.append(f"more than {MAX_EXCUSED_SHARE:.0%} of the keys are excused from {EVERY_OPERATION}")
    for fault in faults:
        print(f"FAILED {fault}")
    print(f"{len(verdict.violations) + len(faults)} failures")
    return 1 if verdict.violations or faults else 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/check minio-policies")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--policies", type=positive(int), default=FULL_RUN)
    parser.add_argument("--only", type=positive(int), nargs="+")
    options, scratch = parser.parse_args(), Path(os.environ["SCRATCH"])
    numbers = sorted(set(options.only or range(1, options.policies + 1)))
    tenants, verdict = [random_tenant(options.seed, number) for number in numbers], Verdict()
    require_all_operations()
    program = find_program("minio")
    isolate(scratch)
    # Both stores sync every write, which on a disk would take most of the time.
    run("mount", "-t", "tmpfs", "tmpfs", scratch)
    print(f"seed {options.seed}, MinIO {read_version('minio', program)}")
    master_key = {"MINIO_KMS_SECRET_KEY": f"default:{base64.b64encode(os.urandom(32)).decode()}"}
    with (
        Minio(scratch / "minio", program, settings=master_key) as minio,
        Dulse(scratch / "dulse", settings=new_master_keys(scratch / "master-keys")) as dulse,
    ):
        populate(Connection(minio.s3.address), tenants)
        notices = import_users(dulse, minio, tenants)
        ours, theirs = Connection(dulse.s3.address), Connection(minio.s3.address)
        faults = probe_as_root(ours, theirs)
        for tenant, of_tenant in zip(tenants, notices, strict=True):
            compare(ours, theirs, tenant, of_tenant, verdict)
    return report(verdict, notices, faults)


if __name__ == "__main__":
    run_check(main)
