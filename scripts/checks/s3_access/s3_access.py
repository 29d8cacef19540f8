"""Checks public prefixes, IAM users and temporary credentials with mc and boto3.

    scripts/check s3-access

- `mc anonymous set download` exposes a prefix, and no other object, listing, version, write or setting. `set none`
  ends that.
- boto3's IAM client creates a user, a policy and a key, and each change takes effect at once.
- The credentials of `assume_role` work, are narrowed by a session policy, and expire.

Needs iproute2, and root or user namespaces: everything runs in a network namespace that has only loopback. MC names
MinIO's client; by default it is installed with micromamba.
"""

import os
import sys
from pathlib import Path

import iam_users
import public_prefix
import temporary_credentials
from botocore.exceptions import ClientError

from aws_clients import Credentials
from dulse_process import Dulse
from entry import run_check
from expectations import Expectations
from isolation import isolate
from process import ScriptError
from programs import find_program

PARTS = {
    "public prefix": public_prefix.check,
    "IAM users": iam_users.check,
    "temporary credentials": temporary_credentials.check,
}


def main() -> None:
    scratch = Path(os.environ["SCRATCH"])
    # Installs mc while there is a network.
    find_program("mc")
    isolate(scratch)
    violated = 0
    with Dulse(scratch / "dulse") as server:
        for name, check in PARTS.items():
            expect = Expectations()
            try:
                check(server.s3.address, Credentials(*server.key), expect)
            except (ClientError, ScriptError) as error:
                expect.fail(f"{name} stopped early: {error}")
            print(f"{name}: {expect.met} expectations met, {expect.violated} violated", flush=True)
            violated += expect.violated
    sys.exit(1 if violated else 0)


if __name__ == "__main__":
    run_check(main)
