"""Who holds each policy, and the archive that creates them all in MinIO.

Policies and probes are written for `ann`. Each tenant replaces that with its own name, so no two share a bucket.
"""

import io
import json
import re
import zipfile
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from random import Random
from typing import Any

from tenant_policies import EVERYTHING, Statement, random_policy, without_not_action

from aws_clients import Credentials
from s3_server import ACCESS_KEY, SECRET_KEY

PLACEHOLDER = re.compile(r"\bann\b")


class Holder(Enum):
    USER = "a user"
    GROUP = "a user's group"
    SPLIT = "a user (the first statement) and its group (the others)"
    PARENT = "the user of a service account without a policy"
    ACCOUNT = "a service account of a user who may do everything"
    NARROWED = "a user, whose service account's policy allows everything"
    ROOT_ACCOUNT = "a service account of root"


@dataclass(frozen=True)
class Tenant:
    number: int
    holder: Holder
    statements: list[Statement]

    @property
    def name(self) -> str:
        return f"ann{self.number:04}"

    @property
    def group(self) -> str:
        return f"{self.name}-group"

    @property
    def access_key(self) -> str:
        return self.name if self.holder in (Holder.USER, Holder.GROUP, Holder.SPLIT) else f"{self.name}-key"

    @property
    def credentials(self) -> Credentials:
        return Credentials(self.access_key, SECRET_KEY)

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
        }[self.holder]

    def document(self, statements: list[Statement]) -> Any:
        return {"Version": "2012-10-17", "Statement": json.loads(PLACEHOLDER.sub(self.name, json.dumps(statements)))}

    def __str__(self) -> str:
        return "\n    ".join([f"policy {self.number}, held by {self.holder.value}", *map(json.dumps, self.statements)])


def random_tenant(seed: int, number: int) -> Tenant:
    random = Random(f"{seed}/{number}")
    holder, statements = random.choice(list(Holder)), random_policy(random)
    # MinIO refuses NotAction in a service account's policy.
    while holder in (Holder.ACCOUNT, Holder.ROOT_ACCOUNT) and has_not_action(statements):
        statements = random_policy(random)
    return Tenant(number, holder, statements)


def has_not_action(statements: list[Statement]) -> bool:
    return any("NotAction" in statement for statement in statements)


def iam_archive(tenants: Iterable[Tenant]) -> bytes:
    """In the format of `mc admin cluster iam import`. All keys have root's secret."""
    files: dict[str, dict[str, Any]] = defaultdict(dict)
    for tenant in tenants:
        of_user, of_group, of_account = tenant.policies()
        user, group = tenant.name, tenant.group
        if tenant.holder is not Holder.ROOT_ACCOUNT:
            files["users"][user] = {"secretKey": SECRET_KEY, "status": "enabled"}
        if of_group:
            files["groups"][group] = {"version": 1, "status": "enabled", "members": [user]}
        for mappings, name, statements in (("user_mappings", user, of_user), ("group_mappings", group, of_group)):
            if statements:
                files["policies"][name] = tenant.document(list(map(without_not_action, statements)))
                files[mappings][name] = {"version": 1, "policy": name}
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
