"""Decides a request as AWS's documentation says, or with some of MinIO's differences switched on."""

import ipaddress
import itertools
import operator
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from fnmatch import fnmatchcase

from differences import Difference
from if_exists import conditions
from scenario import (
    BUCKET_ARN,
    DELETE_TAGS,
    DELETE_VERSION,
    GET_VERSION,
    LIST_VERSIONS,
    OBJECTS,
    PUT,
    PUT_TAGS,
    READS,
    USER,
    Caller,
    Request,
    Scenario,
)

from aws_clients import Statement

USERNAME_VARIABLE = "${aws:username}"
# Each takes the request's value, then the policy's. No generated pattern has a `[`, which fnmatch would interpret.
COMPARISONS: dict[str, Callable[[str, str], bool]] = {
    "StringEquals": operator.eq,
    "StringEqualsIgnoreCase": lambda actual, wanted: actual.lower() == wanted.lower(),
    "StringLike": fnmatchcase,
    "NumericEquals": lambda actual, wanted: int(actual) == int(wanted),
    "NumericLessThan": lambda actual, wanted: int(actual) < int(wanted),
    "NumericLessThanEquals": lambda actual, wanted: int(actual) <= int(wanted),
    "NumericGreaterThan": lambda actual, wanted: int(actual) > int(wanted),
    "DateLessThan": lambda actual, wanted: datetime.fromisoformat(actual) < datetime.fromisoformat(wanted),
    "DateGreaterThan": lambda actual, wanted: datetime.fromisoformat(actual) > datetime.fromisoformat(wanted),
    "Bool": operator.eq,
    "IpAddress": lambda actual, wanted: ipaddress.ip_address(actual) in ipaddress.ip_network(wanted),
}


def is_allowed(scenario: Scenario, request: Request, differences: Collection[Difference] = ()) -> bool:
    return _Evaluation(scenario, request, differences).is_allowed()


def is_allowed_by_dulse(scenario: Scenario, request: Request) -> bool:
    """As on AWS, except that a forwarding header from an unlisted local peer makes the client's address unknown."""
    return _Evaluation(scenario, request, (), is_address_unknown="X-Forwarded-For" in request.headers).is_allowed()


def explain(scenario: Scenario, request: Request) -> tuple[Difference, ...]:
    """The fewest differences that give the same decision as all of them."""
    decision = is_allowed(scenario, request, tuple(Difference))
    subsets = (each for size in range(len(Difference) + 1) for each in itertools.combinations(Difference, size))
    return next(subset for subset in subsets if is_allowed(scenario, request, subset) == decision)


@dataclass(frozen=True)
class _Evaluation:
    scenario: Scenario
    request: Request
    differences: Collection[Difference]
    is_address_unknown: bool = False

    @property
    def is_signed(self) -> bool:
        return self.scenario.caller is not Caller.ANONYMOUS

    def is_allowed(self) -> bool:
        operation, key = self.request.operation, self.request.key
        if operation is GET_VERSION and Difference.VERSION_READ in self.differences:
            return self.allows("s3:GetObject", key)
        if operation is DELETE_VERSION and Difference.VERSION_DELETE in self.differences:
            return self.allows("s3:DeleteObject", key) and not (self.is_signed and self.denies(operation.action, key))
        if operation is LIST_VERSIONS and Difference.VERSION_LISTING in self.differences:
            return self.allows(operation.action, key) or self.allows("s3:ListBucket", key)
        required = [(operation.action, key)]
        if operation is PUT and self.request.tags and Difference.TAGGED_UPLOAD not in self.differences:
            required.append(("s3:PutObjectTagging", key))
        if self.request.copy_source:
            required.append(("s3:GetObject", self.request.copy_source))
        return all(self.allows(*permission) for permission in required)

    def allows(self, action: str, key: str) -> bool:
        return all(self.effects(policy, action, key) == {"Allow"} for policy in self.scenario.policies)

    def denies(self, action: str, key: str) -> bool:
        return any("Deny" in self.effects(policy, action, key) for policy in self.scenario.policies)

    def effects(self, policy: list[Statement], action: str, key: str) -> set[str]:
        return {
            statement["Effect"]
            for statement in policy
            if _element_matches(statement, "Action", lambda pattern: self.action_matches(pattern, action))
            and _element_matches(statement, "Resource", lambda pattern: self.resource_matches(pattern, key))
            and all(self.holds(statement["Effect"], *condition) for condition in conditions(statement))
        }

    def action_matches(self, pattern: str, action: str) -> bool:
        if (pattern, action) == ("s3:GetObjectVersion", "s3:GetObject"):
            return Difference.VERSION_ACTION_COVERS_OBJECT in self.differences
        return fnmatchcase(action, pattern)

    def resource_matches(self, pattern: str, key: str) -> bool:
        arns = [f"{BUCKET_ARN}/{key}" if key else BUCKET_ARN]
        if not key and self.is_signed and Difference.OBJECT_PATTERN_MATCHES_BUCKET in self.differences:
            arns.append(f"{BUCKET_ARN}/")
        return any(fnmatchcase(arn, resolved) for resolved in self.resolve([pattern]) for arn in arns)

    def resolve(self, values: list[str]) -> list[str]:
        """Substitutes the user name. A value whose variable is undefined matches nothing."""
        if self.is_signed:
            return [value.replace(USERNAME_VARIABLE, USER) for value in values]
        return [value for value in values if USERNAME_VARIABLE not in value]

    def holds(self, effect: str, name: str, condition_key: str, wanted: list[str]) -> bool:
        if condition_key == "aws:SourceIp" and self.is_address_unknown:
            return effect == "Deny"
        # The request's own tags have lowercase names.
        family, slash, tag = condition_key.partition("/")
        if Difference.TAG_NAME_CASE not in self.differences:
            condition_key = family + slash + tag.lower()
        actual = self.context().get(condition_key, [])
        if name == "Null":
            return wanted == ["false" if actual else "true"]
        if not actual and name.endswith("IfExists"):
            return True
        if not actual and name == "NumericNotEquals" and Difference.NUMERIC_NOT_EQUALS_ABSENT in self.differences:
            return False
        qualifier, _, base = name.removesuffix("IfExists").rpartition(":")
        compare = COMPARISONS[base.replace("Not", "")]
        matches = [any(compare(value, each) for each in self.resolve(wanted)) for value in actual]
        return all(matches) if qualifier == "ForAllValues" else any(matches) != ("Not" in base)

    def context(self) -> dict[str, list[str]]:
        headers = self.request.headers
        values = {
            "aws:SourceIp": "127.0.0.1",
            "aws:SecureTransport": "false",
            "aws:CurrentTime": datetime.now(UTC).isoformat(),
            **{f"s3:{name}": value for name, value in self.request.query.items()},
        }
        if "X-Forwarded-For" in headers and Difference.FORWARDED_ADDRESS in self.differences:
            values["aws:SourceIp"] = headers["X-Forwarded-For"]
        if "Referer" in headers or Difference.EMPTY_REFERER in self.differences:
            values["aws:Referer"] = headers.get("Referer", "")
        if self.is_signed or Difference.EMPTY_USERNAME in self.differences:
            values["aws:username"] = USER if self.is_signed else ""
        anonymous_id = "" if Difference.EMPTY_USER_ID in self.differences else "anonymous"
        values["aws:userid"] = USER if self.is_signed else anonymous_id
        existing, requested = self.existing_tags(), self.requested_tags()
        values |= {f"s3:ExistingObjectTag/{name}": value for name, value in existing.items()}
        values |= {f"s3:RequestObjectTag/{name}": value for name, value in requested.items()}
        return {name: [value] for name, value in values.items()} | {"s3:RequestObjectTagKeys": list(requested)}

    def existing_tags(self) -> Mapping[str, str]:
        operation = self.request.operation
        if operation in (PUT, PUT_TAGS) and Difference.REQUEST_TAGS_AS_EXISTING in self.differences:
            return self.request.tags
        return OBJECTS[self.request.key] if operation in (*READS, PUT_TAGS, DELETE_TAGS) else {}

    def requested_tags(self) -> Mapping[str, str]:
        if self.request.operation in (*READS, DELETE_TAGS) and Difference.EXISTING_TAGS_AS_REQUEST in self.differences:
            return OBJECTS[self.request.key]
        return self.request.tags


def _element_matches(statement: Statement, element: str, matches: Callable[[str], bool]) -> bool:
    if element in statement:
        return any(map(matches, statement[element]))
    return not any(map(matches, statement[f"Not{element}"]))
