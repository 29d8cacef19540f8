"""Server CPU per small GET, by where the caller's permission comes from. All variants read the same objects."""

import json
import os
from functools import partial

from alternation import ratios, spread, take_turns
from measurement import Load, measure
from results import KIB, Round
from store import ACCESS_KEY, BUCKET, SECRET_KEY, Store

from aws_clients import Credentials, Statement, client, create_user, policy_document, user_arn
from process import ScriptError
from s3_client import S3

OBJECTS, CONNECTIONS, STATEMENTS = 200, 32, 20
PATHS = [f"{BUCKET}/data/2026/{number:04}.bin" for number in range(OBJECTS)]
BASELINE, BUCKET_POLICY, USER_POLICY = "No policy", "Bucket policy", "User policy"
GRANTEE, USER = "grantee", "reader"


def statements() -> list[Statement]:
    """Each covers the GET's action. All but the last fail to match, by their resource or by a condition."""
    local = {"IpAddress": {"aws:SourceIp": ["10.0.0.0/8", "127.0.0.0/8"]}}
    near_misses = [
        _statement(effect, pattern, condition)
        for n in range(STATEMENTS)
        for effect, pattern, condition in (
            ("Allow", f"team{n}/${{aws:username}}/*", local),
            ("Deny", f"data/*/*.tmp{n}", local),
            ("Allow", "data/*", {"StringLike": {"aws:Referer": f"https://*.site{n}.example/*"}}),
            ("Deny", "*", {"IpAddress": {"aws:SourceIp": f"192.0.2.{16 * n}/28"}}),
            ("Allow", "data/20??/*", {"StringEquals": {"s3:ExistingObjectTag/team": f"team{n}"}}),
        )
    ]
    last = _statement("Allow", "data/*/*.bin", local | {"StringNotLike": {"aws:Referer": "https://*.example/*"}})
    return [*near_misses[: STATEMENTS - 1], last]


def _statement(effect: str, pattern: str, condition: Statement) -> Statement:
    resource = f"arn:aws:s3:::{BUCKET}/{pattern}"
    return {"Effect": effect, "Action": ["s3:PutObject", "s3:Get*"], "Resource": resource, "Condition": condition}


class PolicyCost:
    def __init__(self, store: Store) -> None:
        self.store = store
        root = Credentials(ACCESS_KEY, SECRET_KEY)
        self.s3, self.iam = client("s3", store.s3_address, root), client("iam", store.s3_address, root)
        for path in PATHS:
            self.s3.put_object(Bucket=BUCKET, Key=path.removeprefix(f"{BUCKET}/"), Body=os.urandom(KIB))
        flags = ("--json", f"--bucket={BUCKET}", "--permission=read", f"--master={store.master}")
        key = json.loads(store.run("s3", "add-key", *flags))
        self.callers = {
            BASELINE: self._signer(Credentials(key["access_key"], key["secret_key"])),
            BUCKET_POLICY: self._signer(create_user(self.iam, GRANTEE)),
            USER_POLICY: self._signer(create_user(self.iam, USER)),
        }
        store.wait("the new key works", lambda: self.callers[BASELINE].call("GET", PATHS[0])[0] == 200)
        for variant in (BUCKET_POLICY, USER_POLICY):
            self._put_policy(variant, statements()[:-1])
            if (status := self.callers[variant].call("GET", PATHS[0])[0]) != 403:
                raise ScriptError(f"{variant}: without the last statement a GET returned {status}, expected 403")
        self._put_policy(USER_POLICY, statements())
        self.s3.delete_bucket_policy(Bucket=BUCKET)

    def run(self, rounds: int, seconds: float) -> str:
        """Returns a Markdown table."""
        results = take_turns({variant: partial(self._round, variant) for variant in self.callers}, rounds, seconds)
        cpu_us = {variant: [each.value("cpu_us") for each in series] for variant, series in results.items()}
        lines = [
            "| GET 1 KiB | Server CPU per request, µs | Ratio |",
            "|---|---|---|",
            f"| {BASELINE} | {spread(cpu_us[BASELINE], 1)} | |",
        ]
        for variant in (BUCKET_POLICY, USER_POLICY):
            factors = ratios(cpu_us[variant], cpu_us[BASELINE])
            figures = f"{spread(cpu_us[variant], 1)} | {spread(factors, 3)}"
            lines.append(f"| {variant}, {STATEMENTS} statements | {figures} |")
        return "\n".join(lines)

    def _round(self, variant: str, seconds: float) -> Round:
        if variant == BUCKET_POLICY:
            self._put_policy(variant, statements())
        targets = list(self.callers[variant].links("GET", PATHS))
        result = measure(self.store, Load(self.store.s3_address, "GET", targets, KIB, CONNECTIONS, seconds))
        if variant == BUCKET_POLICY:
            self.s3.delete_bucket_policy(Bucket=BUCKET)
        return result

    def _put_policy(self, variant: str, policy: list[Statement]) -> None:
        if variant == USER_POLICY:
            self.iam.put_user_policy(UserName=USER, PolicyName="bench", PolicyDocument=policy_document(policy))
        else:
            granted = [{"Principal": {"AWS": user_arn(GRANTEE)}, **statement} for statement in policy]
            self.s3.put_bucket_policy(Bucket=BUCKET, Policy=policy_document(granted))

    def _signer(self, credentials: Credentials) -> S3:
        return S3(self.store.s3_address, credentials.access_key, credentials.secret_key)
