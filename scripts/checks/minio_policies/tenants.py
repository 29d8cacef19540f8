"""Who holds each policy, and the archive that creates them all in MinIO.

Policies and probes are written for `ann`. Each tenant replaces that with its own name, so no two share a bucket.
"""

import io
import json
import re
import zipfile
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from enum import Enum
from random import Random
from typing import Any, NamedTuple

from connection import ANONYMOUS
from tenant_policies import EVERYTHING, Statement, random_bucket_policy, random_identity_policy, without_not_action

from aws_clients import Credentials
from process import ScriptError
from s3_endpoints import ACCESS_KEY, SECRET_KEY

PLACEHOLDER = re.compile(r"\bann\b")
# What follows the tenant's name in those of its identities. MinIO accepts them all, and AWS only the first.
NAME_ENDINGS = ("", ":deploy", " of Data Science", "/ci", "-é€", "-'\"<&>", "-(100%)#", "-" + "x" * 120)
MAX_DRAWS = 100
# One more than AWS attaches to a user. None concerns a tenant's buckets.
FILLERS = {f"filler {number}": f"arn:aws:s3:::filler-{number}/*" for number in range(21)}
# A user who has only the first of these policies.
OUTSIDER = Credentials("outsider", SECRET_KEY)


class Holder(Enum):
    USER = "a user"
    GROUP = "a user's group"
    SPLIT = "a user (the first statement) and its group (the others)"
    PARENT = "the user of a service account without a policy"
    ACCOUNT = "a service account of a user who may do everything"
    NARROWED = "a user, whose service account's policy allows everything"
    ROOT_ACCOUNT = "a service account of root"
    BUCKET = "a bucket, for anonymous clients"


class Judge(NamedTuple):
    """Whether MinIO accepts a policy document."""

    for_identity: Callable[[Any], bool]
    for_bucket: Callable[[Any], bool]


@dataclass(frozen=True)
class Tenant:
    number: int
    holder: Holder
    statements: list[Statement]
    name_ending: str
    has_fillers: bool

    @staticmethod
    def name_of(number: int) -> str:
        return f"ann{number:04}"

    @property
    def name(self) -> str:
        return self.name_of(self.number)

    @property
    def user(self) -> str:
        return f"{self.name}{self.name_ending}"

    @property
    def group(self) -> str:
        return f"{self.user}-group"

    @property
    def access_key(self) -> str:
        if self.holder in (Holder.USER, Holder.GROUP, Holder.SPLIT):
            return self.user
        # MinIO's limit for a service account.
        return f"{self.name}-key{self.name_ending}"[:20].strip()

    @property
    def credentials(self) -> Credentials:
        return ANONYMOUS if self.holder is Holder.BUCKET else Credentials(self.access_key, SECRET_KEY)

    def policies(self) -> tuple[list[Statement], list[Statement], list[Statement]]:
        """Of its user, its group and its service account."""
        return {
            Holder.USER: (self.statements, [], []),
            Holder.GROUP: ([], self.statements, []),
            Holder.SPLIT: (self.statements[:1], self.statements[1:], []),
            Holder.PARENT: (self.statements, [], []),
            Holder.ACCOUNT: ([EVERYTHING], [], self.statements),
            Holder.NARROWED: (self.statements, [], [EVERYTHING]),
            Holder.ROOT_ACCOUNT: ([], [], self.statements),
            Holder.BUCKET: ([], [], []),
        }[self.holder]

    def document(self, statements: list[Statement]) -> Any:
        return {"Version": "2012-10-17", "Statement": json.loads(PLACEHOLDER.sub(self.name, json.dumps(statements)))}

    def __str__(self) -> str:
        title = f"policy {self.number}, held by {self.holder.value}, with the name {self.user!r}"
        return "\n    ".join([title, *map(json.dumps, self.statements)])


def random_tenant(seed: int, number: int, judge: Judge) -> Tenant:
    random = Random(f"{seed}/{number}")
    holder = random.choice([*Holder, Holder.BUCKET])
    name_ending = random.choice(NAME_ENDINGS) if random.random() < 0.4 else ""
    tenant = Tenant(number, holder, [], name_ending, has_fillers=random.random() < 0.1)

    def draw(
        generate: Callable[[Random], list[Statement]], accepts: Callable[[list[Statement]], bool]
    ) -> list[Statement]:
        for _ in range(MAX_DRAWS):
            if accepts(statements := generate(random)):
                return statements
        raise ScriptError(f"MinIO refused {MAX_DRAWS} policies for {tenant.name}")

    def is_valid(statements: list[Statement]) -> bool:
        # MinIO refuses NotAction in a service account's policy.
        if holder in (Holder.ACCOUNT, Holder.ROOT_ACCOUNT) and has_not_action(statements):
            return False
        forms = (statements, list(map(without_not_action, statements)))
        return all(judge.for_identity(tenant.document(form)) for form in forms)

    # Unless the holder is the bucket, its policy must make no difference.
    of_bucket = draw(random_bucket_policy, lambda statements: judge.for_bucket(tenant.document(statements)))
    statements = of_bucket if holder is Holder.BUCKET else draw(random_identity_policy, is_valid)
    return replace(tenant, statements=statements)


def has_not_action(statements: list[Statement]) -> bool:
    return any("NotAction" in statement for statement in statements)


def has_principal(statements: list[Statement]) -> bool:
    return any("Principal" in statement or "NotPrincipal" in statement for statement in statements)


def iam_archive(tenants: Iterable[Tenant]) -> bytes:
    """In the format of `mc admin cluster iam import`. All keys have root's secret."""
    files: dict[str, dict[str, Any]] = defaultdict(dict)
    for name, resource in FILLERS.items():
        files["policies"][name] = {"Version": "2012-10-17", "Statement": [EVERYTHING | {"Resource": [resource]}]}
    files["users"][OUTSIDER.access_key] = {"secretKey": OUTSIDER.secret_key, "status": "enabled"}
    files["user_mappings"][OUTSIDER.access_key] = {"version": 1, "policy": next(iter(FILLERS))}
    for tenant in tenants:
        if tenant.holder is Holder.BUCKET:
            continue
        of_user, of_group, of_account = tenant.policies()
        user, group = tenant.user, tenant.group
        if tenant.holder is not Holder.ROOT_ACCOUNT:
            files["users"][user] = {"secretKey": SECRET_KEY, "status": "enabled"}
        if of_group:
            files["groups"][group] = {"version": 1, "status": "enabled", "members": [user]}
        for mappings, name, statements in (("user_mappings", user, of_user), ("group_mappings", group, of_group)):
            if statements:
                files["policies"][name] = tenant.document(list(map(without_not_action, statements)))
                files[mappings][name] = {
                    "version": 1,
                    "policy": ",".join([*FILLERS, name]) if tenant.has_fillers else name,
                }
        if tenant.access_key != user:
            files["svcaccts"][tenant.access_key] = {
                "parent": ACCESS_KEY if tenant.holder is Holder.ROOT_ACCOUNT else user,
                "accessKey": tenant.access_key,
                "secretKey": SECRET_KEY,
                "status": "on",
            } | ({"sessionPolicy": tenant.document(of_account)} if of_account else {})
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        for name, entries in files.items():
            archive.writestr(f"iam-assets/{name}.json", json.dumps(entries))
    return content.getvalue()
