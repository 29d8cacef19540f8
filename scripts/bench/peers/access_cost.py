"""Measures what policies and server-side encryption cost.

    scripts/check s3-access-cost [OPTIONS]

    --workloads LIST  of policies,encryption
    --seconds N       length of a round (default 1.5)
    --rounds N        rounds per figure (default 7)

policies: server CPU per presigned GET of 1 KiB, for the root key, a key with the `read` permission and no policy, a
user who depends on a bucket policy, one who depends on a user policy, and a role's session. Each policy has 20
statements with wildcards and conditions, and only the last one allows the request. The role has the same statements in
ten managed policies.

encryption: throughput of 16 MiB PUTs and GETs with SSE-S3, on one server of dulse and one of MinIO. Every object must
be reported as encrypted, and the content of a sample object must not appear in the server's files.

The variants take turns. A figure is the median of its rounds, with their minimum and maximum, and ratios are taken
round by round. The check fails on a wrong response.

Needs wrk, iproute2, and root or user namespaces: all servers run in a network namespace that has only loopback. MINIO
names MinIO's binary; by default it is installed with micromamba. The data goes to TMPDIR, and takes up to 16 GiB or
half of the free space: a PUT round ends early once it has written its share.
"""

import argparse
import os
from pathlib import Path

from botocore.exceptions import ClientError
from encrypted_stores import EncryptingDulse, EncryptingMinio
from encryption_cost import compare
from peers import describe_machine, list_of
from policy_cost import PolicyCost
from results import LABELS
from store import running
from systems import Dulse

from entry import positive, run_check
from isolation import isolate
from programs import find_program, read_version

WORKLOADS = ("policies", "encryption")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check s3-access-cost", usage="%(prog)s [OPTIONS]; see --help")
    parser.add_argument("--workloads", type=list_of({name: name for name in WORKLOADS}), default=WORKLOADS)
    parser.add_argument("--seconds", type=positive(float), default=1.5)
    parser.add_argument("--rounds", type=positive(int), default=7)
    return parser.parse_args()


def main() -> None:
    options, scratch = parse_options(), Path(os.environ["SCRATCH"])
    systems = ("dulse", "minio") if "encryption" in options.workloads else ("dulse",)
    programs = {name: find_program(name) for name in systems}
    isolate(scratch)
    versions = "; ".join(f"{LABELS[name]} {read_version(name, program)}" for name, program in programs.items())
    print(f"{describe_machine(scratch)}. {versions}. {options.rounds} rounds of {options.seconds} s.", flush=True)
    if "policies" in options.workloads:
        with running(Dulse("dulse", programs["dulse"], servers=1)) as dulse:
            print("\n" + PolicyCost(dulse).run(options.rounds, options.seconds), flush=True)
    if "encryption" in options.workloads:
        with (
            running(EncryptingDulse("dulse", programs["dulse"], servers=1)) as dulse,
            running(EncryptingMinio("minio", programs["minio"], servers=1)) as minio,
        ):
            print("\n" + compare(dulse, minio, options.rounds, options.seconds))


if __name__ == "__main__":
    run_check(main, ClientError)
