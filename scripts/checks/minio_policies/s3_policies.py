"""Compares the decisions of dulse and MinIO under random user, bucket and session policies.

    scripts/check s3-policies [--seed N] [--scenarios N] [--only N]

    --seed N       seed of the policies and requests (default 1)
    --scenarios N  how many to run (default 300); each has new policies and 29 requests
    --only N       run only the scenario with this number

Both servers get the same requests. A reference evaluator decides each one twice: as AWS's documentation says, and with
the known differences of MinIO, which differences.py lists with their sources. The check fails unless dulse matches
the first decision and MinIO the second, or if allowed or denied requests are rare. For dulse, X-Forwarded-For from
loopback makes the address unknown: an Allow that tests it never applies, and a Deny always does.

Bucket policies are tested with anonymous requests, because MinIO ignores them for its users. Only user policies have
NotAction, which MinIO fails to store in the others. MinIO refuses the IfExists operators, so it gets equivalent
statements with Null.

Needs iproute2, and root or user namespaces: everything runs in a network namespace that has only loopback. MINIO and
MC name MinIO's server and client; missing ones are installed with micromamba.
"""

import argparse
from random import Random

from botocore.exceptions import ClientError
from generator import random_scenario
from policy_driver import Stores, drive
from scenario import Caller, Scenario
from subjects import DulseSubject, MinioSubject
from tally import Tally

from aws_clients import policy_document
from entry import positive
from expectations import Expectations
from process import ScriptError

MAX_PRINTED_VIOLATIONS = 20


def describe(number: int, scenario: Scenario) -> str:
    return "\n  ".join((f"scenario {number}, {scenario.caller}:", *map(policy_document, scenario.policies)))


def compare(options: argparse.Namespace, stores: Stores, expect: Expectations) -> None:
    dulse = DulseSubject(stores.start_dulse("dulse").s3.address)
    minio = MinioSubject(stores.minio.s3.address, stores.mc_program, stores.scratch / "mc")
    tally, callers = Tally(), list(Caller)
    for number in range(options.scenarios) if options.only is None else [options.only]:
        scenario = random_scenario(Random(f"{options.seed}/{number}"), callers[number % len(callers)])
        try:
            outcomes = list(zip(scenario.requests, dulse.run(scenario), minio.run(scenario), strict=True))
        except (ClientError, ScriptError) as error:
            raise ScriptError(f"cannot run {describe(number, scenario)}\n{error}") from error
        may_print = tally.violations < MAX_PRINTED_VIOLATIONS
        violations = [violation for outcome in outcomes if (violation := tally.add(scenario, *outcome))]
        if violations and may_print:
            expect.fail("\n  ".join([describe(number, scenario), *violations]))
    tally.print()
    tally.expect_varied(expect)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check s3-policies")
    parser.add_argument("--scenarios", type=positive(int), default=300)
    parser.add_argument("--only", type=int)
    drive(parser, compare)


if __name__ == "__main__":
    main()
