"""Server CPU per small GET, by where the caller's permission comes from. All variants read the same objects."""

import json
import os
from functools import partial
from urllib.parse import urlencode

from alternation import ratios, spread, take_turns
from measurement import Load, measure
from results import KIB, Round
from store import ACCESS_KEY, BUCKET, SECRET_KEY, Store

from aws_clients import Credentials, Statement, assume_role, client, create_user, policy_document, user_arn
from process import ScriptError
from s3_client import S3

OBJECTS, CONNECTIONS, STATEMENTS, ROLE_POLICIES = 200, 32, 20, 10
PATHS = [f"{BUCKET}/data/2026/{number:04}.bin" for number in range(OBJECTS)]
ROOT, NO_POLICY, BUCKET_POLICY, USER_POLICY = "Root key", "Key without a policy", "Bucket policy", "User policy"
ROLE_SESSION = f"Role session with {ROLE_POLICIES} managed policies"
GRANTEE, USER, ROLE = "grantee", "reader", "readers"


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
            ROOT: root,
            NO_POLICY: Credentials(key["access_key"], key["secret_key"]),
            BUCKET_POLICY: create_user(self.iam, GRANTEE),
            USER_POLICY: create_user(self.iam, USER),
        }
        self.callers[ROLE_SESSION] = self._assume_new_role()
        store.wait("the new key works", lambda: self._status(NO_POLICY) == 200)
        for variant in (BUCKET_POLICY, USER_POLICY, ROLE_SESSION):
            self._put_policy(variant, statements()[:-1])
            if (status := self._status(variant)) != 403:
                raise ScriptError(f"{variant}: without the last statement a GET returned {status}, expected 403")
        for variant in (USER_POLICY, ROLE_SESSION):
            self._put_policy(variant, statements())
        self.s3.delete_bucket_policy(Bucket=BUCKET)

    def run(self, rounds: int, seconds: float) -> str:
        """Returns a Markdown table."""
        results = take_turns({variant: partial(self._round, variant) for variant in self.callers}, rounds, seconds)
        cpu_us = {variant: [each.value("cpu_us") for each in series] for variant, series in results.items()}
        lines = ["| GET 1 KiB | Server CPU per request, µs | Ratio |", "|---|---|---|"]
        for variant, series in cpu_us.items():
            factors = "" if variant == ROOT else spread(ratios(series, cpu_us[ROOT]), 3)
            lines.append(f"| {variant} | {spread(series, 1)} | {factors} |")
        return "\n".join(lines)

    def _assume_new_role(self) -> Credentials:
        """A session of a role whose managed policies allow nothing yet."""
        trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": user_arn(USER)}}
        role = self.iam.create_role(RoleName=ROLE, AssumeRolePolicyDocument=policy_document([trust]))["Role"]
        document = policy_document(statements()[:1])
        self.role_policies = [
            self.iam.create_policy(PolicyName=f"bench{n}", PolicyDocument=document)["Policy"]["Arn"]
            for n in range(ROLE_POLICIES)
        ]
        for arn in self.role_policies:
            self.iam.attach_role_policy(RoleName=ROLE, PolicyArn=arn)
        return assume_role(client("sts", self.store.s3_address, self.callers[USER_POLICY]), 3600, role=role["Arn"])

    def _round(self, variant: str, seconds: float) -> Round:
        if variant == BUCKET_POLICY:
            self._put_policy(variant, statements())
        signer, query = self._signer(variant)
        targets = list(signer.links("GET", PATHS, query))
        result = measure(self.store, Load(self.store.s3_address, "GET", targets, KIB, CONNECTIONS, seconds))
        if variant == BUCKET_POLICY:
            self.s3.delete_bucket_policy(Bucket=BUCKET)
        return result

    def _put_policy(self, variant: str, policy: list[Statement]) -> None:
        if variant == USER_POLICY:
            self.iam.put_user_policy(UserName=USER, PolicyName="bench", PolicyDocument=policy_document(policy))
        elif variant == ROLE_SESSION:
            for number, arn in enumerate(self.role_policies):
                document = policy_document(policy[number::ROLE_POLICIES])
                self.iam.create_policy_version(PolicyArn=arn, PolicyDocument=document, SetAsDefault=True)
        else:
            granted = [{"Principal": {"AWS": user_arn(GRANTEE)}, **statement} for statement in policy]
            self.s3.put_bucket_policy(Bucket=BUCKET, Policy=policy_document(granted))

    def _status(self, variant: str) -> int:
        signer, query = self._signer(variant)
        return int(signer.call("GET", PATHS[0], query=query)[0])

    def _signer(self, variant: str) -> tuple[S3, str]:
        """With the query that its requests need."""
        access_key, secret_key, token = self.callers[variant]
        query = urlencode({"X-Amz-Security-Token": token}) if token else ""
        return S3(self.store.s3_address, access_key, secret_key), query
