"""Random scenarios. A statement combines only actions, resources and condition keys that apply to each other."""

from collections.abc import Sequence
from random import Random
from typing import Any, NamedTuple

from if_exists import without_if_exists
from scenario import (
    BUCKET_ARN,
    BUCKET_READS,
    COPY,
    COPY_SOURCES,
    LISTINGS,
    OBJECTS,
    PUT,
    PUT_TAGS,
    READS,
    WRITES,
    Caller,
    Operation,
    Request,
    Scenario,
)

from aws_clients import Statement, policy_document

# AWS's limit for inline user policies and session policies.
MAX_POLICY_BYTES = 2048


class ConditionKey(NamedTuple):
    name: str
    operators: Sequence[str]
    values: Sequence[str]
    # MinIO accepts only one value for numeric, date and Boolean operators.
    max_values: int = 2


STRING = ("StringEquals", "StringNotEquals", "StringEqualsIgnoreCase", "StringLike", "StringNotLike", "Null")
NUMERIC = tuple(f"Numeric{name}" for name in ("Equals", "NotEquals", "LessThan", "LessThanEquals", "GreaterThan"))
REFERERS = ("https://example.com/", "https://example.com/page", "https://EXAMPLE.com/", "https://example.org/")
PREFIXES = ("", "public", "public/", "public2/", "home/", "home/alice/", "home/alice/photos/", "home/bob/")
TAG_SETS = ({"class": "public"}, {"class": "secret"}, {"class": "Public", "team": "red"}, {"team": "blue"})
NETWORKS = ("127.0.0.1", "127.0.0.0/8", "127.0.0.2/31", "192.0.2.0/24", "0.0.0.0/0", "2001:db8::/32")

GLOBAL_KEYS = (
    ConditionKey("aws:SourceIp", ("IpAddress", "NotIpAddress"), NETWORKS),
    ConditionKey("aws:Referer", STRING, (*REFERERS, "https://example.com/*", "https://example.???/", "*")),
    ConditionKey("aws:username", STRING, ("alice", "ALICE", "bob", "a*")),
    ConditionKey("aws:userid", STRING, ("alice", "anonymous", "a*")),
    ConditionKey("aws:SecureTransport", ("Bool",), ("true", "false"), 1),
    ConditionKey(
        "aws:CurrentTime", ("DateLessThan", "DateGreaterThan"), ("2001-01-01T00:00:00Z", "2201-01-01T00:00:00Z"), 1
    ),
)
LISTING_KEYS = (
    ConditionKey("s3:prefix", STRING, (*PREFIXES, "public/*", "home/${aws:username}/", "home/${aws:username}/*")),
    ConditionKey("s3:delimiter", STRING, ("/", "-")),
    ConditionKey("s3:max-keys", (*NUMERIC, "Null"), ("5", "10", "100"), 1),
)
EXISTING_TAG_KEYS = (
    ConditionKey("s3:ExistingObjectTag/class", STRING, ("public", "secret", "p*")),
    ConditionKey("s3:ExistingObjectTag/team", STRING, ("red", "blue")),
    ConditionKey("s3:ExistingObjectTag/Team", STRING, ("red", "blue")),
)
REQUEST_TAG_KEYS = (
    ConditionKey("s3:RequestObjectTag/class", STRING, ("public", "secret", "p*")),
    ConditionKey(
        "s3:RequestObjectTagKeys", ("ForAllValues:StringEquals", "ForAnyValue:StringEquals", "Null"), ("class", "team")
    ),
)

BUCKETS = (BUCKET_ARN,)
OBJECT_PATTERNS = tuple(
    f"{BUCKET_ARN}/{pattern}"
    for pattern in (
        *["*"] * 4,
        "public/*",
        "public*",
        "?ublic/?.txt",
        "home/*",
        "home/${aws:username}/*",
        "home/${aws:username}*",
        "home/*/a.txt",
        "*.txt",
        "*/*/*",
        "a.txt",
    )
)


class Family(NamedTuple):
    """A statement takes resources from each entry of `resources`."""

    actions: Sequence[str]
    resources: Sequence[Sequence[str]]
    keys: Sequence[ConditionKey] = ()


S3_KEYS = LISTING_KEYS + EXISTING_TAG_KEYS + REQUEST_TAG_KEYS
BROAD_FAMILIES = (Family(("*",), (BUCKETS, OBJECT_PATTERNS), S3_KEYS), Family(("*",), (OBJECT_PATTERNS,), S3_KEYS))
FAMILIES = (
    Family(("ListBucket", "ListBucketVersions", "ListBucket*"), (BUCKETS,), LISTING_KEYS),
    Family(("GetBucketLocation", "GetBucketTagging", "ListBucketMultipartUploads"), (BUCKETS,)),
    Family(("GetObject", "GetObjectVersion", "GetObjectTagging", "GetObject*"), (OBJECT_PATTERNS,), EXISTING_TAG_KEYS),
    Family(("GetObjectTagging", "PutObjectTagging", "DeleteObjectTagging"), (OBJECT_PATTERNS,), EXISTING_TAG_KEYS),
    Family(("PutObject", "PutObjectTagging", "PutObject*"), (OBJECT_PATTERNS,), REQUEST_TAG_KEYS),
    Family(("DeleteObject", "DeleteObjectVersion", "DeleteObject*", "*Object"), (OBJECT_PATTERNS,)),
    Family(("Get*", "Put*", "List*", "Delete*", "*Tagging", "???Object"), (BUCKETS, OBJECT_PATTERNS)),
)


class Style(NamedTuple):
    """`broad_share` of the Allow statements are about all actions."""

    broad_share: float
    has_not_action: bool = False
    has_principal: bool = False


BROAD_DENY_SHARE = 0.3
# MinIO can store NotAction only in a user policy. Both policies of a session must allow a request, so each allows more.
STYLES = {
    Caller.USER: [Style(0.4, has_not_action=True)],
    Caller.ANONYMOUS: [Style(0.4, has_principal=True)],
    Caller.SESSION: [Style(0.9, has_not_action=True), Style(0.8)],
}


def random_scenario(random: Random, caller: Caller) -> Scenario:
    policies = [_policy(random, style) for style in STYLES[caller]]
    keys = list(OBJECTS)
    requests = [_request(random, random.choice(READS), key) for key in keys]
    requests += [_request(random, operation, "") for operation in (*LISTINGS, *LISTINGS, *BUCKET_READS)]
    requests += [_request(random, random.choice((PUT, *WRITES)), key) for key in keys]
    return Scenario(caller, policies, requests)


def _policy(random: Random, style: Style) -> list[Statement]:
    while True:
        effects = ["Allow"] * random.randint(2, 5) + ["Deny"] * random.randint(0, 2)
        random.shuffle(effects)
        statements = [_statement(random, style, effect) for effect in effects]
        if style.has_principal:
            statements = [{"Principal": random.choice(("*", {"AWS": "*"})), **each} for each in statements]
        if len(policy_document(without_if_exists(statements))) <= MAX_POLICY_BYTES:
            return statements


def _statement(random: Random, style: Style, effect: str) -> Statement:
    is_broad = random.random() < (style.broad_share if effect == "Allow" else BROAD_DENY_SHARE)
    family = random.choice(BROAD_FAMILIES if is_broad else FAMILIES)
    statement: dict[str, Any] = {"Effect": effect}
    if is_broad and style.has_not_action and random.random() < 0.4:
        statement["NotAction"] = [f"s3:{name}" for name in _some(random, random.choice(FAMILIES).actions, 2)]
    else:
        statement["Action"] = [f"s3:{name}" for name in _some(random, family.actions, 2)]
    element = "NotResource" if random.random() < 0.15 else "Resource"
    statement[element] = [arn for choices in family.resources for arn in _some(random, choices, 2)]
    keys = [random.choice(random.choice((GLOBAL_KEYS, family.keys or GLOBAL_KEYS))) for _ in range(2)]
    for key in dict.fromkeys(keys[: random.choice((0, 0, 1, 1, 2))]):
        operator, values = _condition(random, key)
        statement.setdefault("Condition", {}).setdefault(operator, {})[key.name] = values
    return statement


def _condition(random: Random, key: ConditionKey) -> tuple[str, list[str]]:
    operator = random.choice(key.operators)
    if operator == "Null":
        return operator, [random.choice(("true", "false"))]
    if not operator.startswith("For") and random.random() < 0.25:
        operator += "IfExists"
    return operator, _some(random, key.values, key.max_values)


def _some(random: Random, choices: Sequence[str], limit: int) -> list[str]:
    return list(dict.fromkeys(random.choices(choices, k=random.randint(1, limit))))


def _request(random: Random, operation: Operation, key: str) -> Request:
    headers = {}
    if random.random() < 0.6:
        headers["Referer"] = random.choice(REFERERS)
    if random.random() < 0.1:
        headers["X-Forwarded-For"] = "192.0.2.7"
    query = {}
    if operation in LISTINGS:
        options = {"prefix": PREFIXES, "delimiter": ("/", "-"), "max-keys": ("5", "10", "50")}
        query = {name: random.choice(values) for name, values in options.items() if random.random() < 0.7}
    has_tags = operation is PUT_TAGS or (operation is PUT and random.random() < 0.5)
    tags = random.choice(TAG_SETS) if has_tags else {}
    return Request(operation, key, headers, query, tags, random.choice(COPY_SOURCES) if operation is COPY else "")
