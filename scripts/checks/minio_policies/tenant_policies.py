"""Random policies that MinIO accepts, for the user `ann` and the buckets of tenant_probes.py."""

from fnmatch import fnmatchcase
from random import Random
from typing import Any, NamedTuple

Statement = dict[str, Any]

COMMON_ACTIONS = "GetObject PutObject DeleteObject ListBucket"
WILDCARDS = "Get* Put* List* Delete* *Object GetObject* PutObject* *Bucket* *Tagging *Version *Configuration"
# A statement draws from one family, because mistakes are among related actions.
FAMILIES = (
    COMMON_ACTIONS,
    WILDCARDS,
    "GetObject GetObjectVersion GetObjectAttributes GetObjectVersionAttributes",
    "DeleteObject DeleteObjectVersion BypassGovernanceRetention",
    "ListBucket ListBucketVersions ListAllMyBuckets GetBucketLocation HeadBucket",
    "PutObject AbortMultipartUpload ListMultipartUploadParts ListBucketMultipartUploads",
    "GetObjectTagging PutObjectTagging DeleteObjectTagging"
    " GetObjectVersionTagging PutObjectVersionTagging DeleteObjectVersionTagging",
    "GetObjectRetention PutObjectRetention GetObjectLegalHold PutObjectLegalHold BypassGovernanceRetention",
    "CreateBucket DeleteBucket ForceDeleteBucket PutBucketVersioning PutBucketObjectLockConfiguration",
    "GetBucketPolicy PutBucketPolicy DeleteBucketPolicy GetBucketPolicyStatus",
    "GetBucketTagging PutBucketTagging GetLifecycleConfiguration PutLifecycleConfiguration GetBucketVersioning"
    " GetEncryptionConfiguration PutEncryptionConfiguration GetBucketObjectLockConfiguration"
    " GetBucketCors PutBucketCors DeleteBucketCors",
    "GetBucketNotification PutBucketNotification ListenBucketNotification ListenNotification"
    " GetReplicationConfiguration PutReplicationConfiguration ReplicateObject",
)
WIDE_RESOURCES = ("*", "ann-*", "ann-data ann-data/*", "ann-data/*", "${aws:username}-*", "*/*", "ann-*/*")
NARROW_RESOURCES = (
    "ann-data",
    "ann-data/",
    "ann-data ann-data/ann/*",
    "ann-data/ann/*",
    "ann-data/shared/*",
    "ann-data/${aws:username}/*",
    "ann-data/${aws:userid}/*",
    "ann-data/ann/plain.txt",
    "ann-data/ann/plain.txt/*",
    "ann-data/*.txt",
    "ann-d?ta",
    "ann-d?ta/*",
    "ann-new ann-new/*",
    "${aws:username}-data",
    "*-data",
    "*-data/*",
    "*/ann/*",
    "other other/*",
)


class Condition(NamedTuple):
    key: str
    operators: str
    # Alternatives. Commas separate the items of a list.
    values: tuple[str, ...]
    # With which MinIO accepts the key, besides `s3:*`. Empty for all.
    actions: str = ""


EQUALS, LIKE = "StringEquals StringNotEquals", "StringLike StringNotLike"
NUMERIC = "NumericLessThanEquals NumericGreaterThan"
LISTING, TAGGING = "ListBucket ListBucketVersions", "PutObject PutObjectTagging"
OF_TAGGED = "GetObject GetObjectTagging PutObjectTagging DeleteObjectTagging"
CONDITIONS = (
    Condition("aws:SourceIp", "IpAddress NotIpAddress", ("127.0.0.0/8", "192.0.2.0/24")),
    Condition("aws:SecureTransport", "Bool", ("true", "false")),
    Condition("aws:CurrentTime", "DateGreaterThan DateLessThan", ("2020-01-01T00:00:00Z",)),
    Condition("aws:username", EQUALS, ("ann", "bob")),
    Condition("aws:userid", EQUALS, ("ann",)),
    Condition("aws:principaltype", EQUALS, ("User",)),
    Condition("aws:Referer", f"{LIKE} Null", ("https://example.com/*", "*")),
    Condition("s3:authType", EQUALS, ("REST-HEADER", "POST")),
    Condition("s3:prefix", LIKE, ("ann/*", "${aws:username}/*", ",ann/*", "*"), LISTING),
    Condition("s3:prefix", f"{EQUALS} Null", (",ann/", "shared/"), LISTING),
    Condition("s3:delimiter", EQUALS, ("/",), LISTING),
    Condition("s3:max-keys", NUMERIC, ("100",), LISTING),
    Condition("s3:versionid", f"{EQUALS} Null", ("", "null"), "GetObject DeleteObject DeleteObjectVersion"),
    Condition("s3:ExistingObjectTag/team", EQUALS, ("red", "blue"), OF_TAGGED),
    Condition("s3:RequestObjectTag/team", f"{EQUALS} Null", ("red", "blue"), TAGGING),
    Condition("s3:RequestObjectTagKeys", "ForAllValues:StringLike ForAnyValue:StringEquals", ("team", "job"), TAGGING),
    Condition("s3:x-amz-server-side-encryption", f"{EQUALS} Null", ("AES256",), "PutObject"),
    Condition("s3:x-amz-copy-source", f"{LIKE} Null", ("ann-data/shared/*",), "PutObject"),
    Condition("s3:object-lock-mode", EQUALS, ("GOVERNANCE",), "PutObject PutObjectRetention"),
    Condition("s3:object-lock-remaining-retention-days", NUMERIC, ("15",), "PutObjectRetention"),
)
# A bucket's policy can name only that bucket.
OWN_RESOURCES = (
    "ann-data ann-data/*",
    "ann-data*",
    # Most public policies name all objects, and so the bucket itself must stay private.
    *["ann-data/*"] * 4,
    *(resources for resources in NARROW_RESOURCES if resources.startswith("ann-data")),
)
# MinIO applies a bucket's policy only to anonymous requests, so the last two name nobody.
PRINCIPALS = ("*", "*", "*", "*", "*", "*", "ann", "arn:aws:iam::123456789012:root")
EVERYTHING: Statement = {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}


def random_policy(random: Random) -> list[Statement]:
    """Short, so that a difference is easy to explain, and with enough allowed that a Deny has an effect."""
    shape = random.random()
    if shape < 0.35:
        return [EVERYTHING, *(_statement(random, "Deny") for _ in range(random.randint(1, 2)))]
    others = [_statement(random, random.choice(("Allow", "Allow", "Deny"))) for _ in range(random.randint(0, 2))]
    if shape < 0.6:
        others.append(EVERYTHING | {"Action": _actions(random, COMMON_ACTIONS)})
    return [_statement(random, "Allow"), *others]


def random_identity_policy(random: Random) -> list[Statement]:
    """Some name a principal, although each statement applies to the policy's holder."""
    statements = random_policy(random)
    if random.random() < 0.25:
        index, element = random.randrange(len(statements)), random.choice(("Principal", "Principal", "NotPrincipal"))
        statements[index] = statements[index] | {element: {"AWS": [random.choice(("*", "ann", "bob"))]}}
    return statements


def random_bucket_policy(random: Random) -> list[Statement]:
    """Without aws:SourceIp, which stops an import."""
    statements = [without_not_action(statement) for statement in random_policy(random)]
    for index, statement in enumerate(statements):
        is_wide = statement == EVERYTHING or random.random() < 0.4
        patterns = (OWN_RESOURCES[0] if is_wide else random.choice(OWN_RESOURCES)).split()
        element = "Resource" if "Resource" in statement else "NotResource"
        principal = "*" if statement == EVERYTHING else random.choice(PRINCIPALS)
        statements[index] = statement | {
            "Principal": {"AWS": [principal]},
            element: [f"arn:aws:s3:::{pattern}" for pattern in patterns],
        }
    return random_bucket_policy(random) if "aws:SourceIp" in str(statements) else statements


def without_not_action(statement: Statement) -> Statement:
    """Lists the other actions instead."""
    if not (excluded := statement.get("NotAction")):
        return statement
    known = sorted({f"s3:{name}" for family in FAMILIES if family != WILDCARDS for name in family.split()})
    others = [name for name in known if not any(fnmatchcase(name, pattern) for pattern in excluded)]
    return {name: value for name, value in statement.items() if name != "NotAction"} | {"Action": others}


def _statement(random: Random, effect: str) -> Statement:
    statement: Statement = {"Effect": effect}
    condition = random.choice(CONDITIONS) if random.random() < 0.35 else None
    if random.random() < 0.2:
        statement["Action"] = ["s3:*"]
    elif condition and condition.actions:
        statement["Action"] = _actions(random, condition.actions)
    else:
        statement["NotAction" if random.random() < 0.15 else "Action"] = _actions(random, random.choice(FAMILIES))
    is_negated = random.random() < 0.12
    is_narrow = random.random() < (0.8 if is_negated else 0.15 if condition else 0.45)
    patterns = random.choice(NARROW_RESOURCES if is_narrow else WIDE_RESOURCES).split()
    statement["NotResource" if is_negated else "Resource"] = [f"arn:aws:s3:::{pattern}" for pattern in patterns]
    if condition:
        operator = random.choice(condition.operators.split())
        values = random.choice(("true", "false") if operator == "Null" else condition.values)
        statement["Condition"] = {operator: {condition.key: values.split(",")}}
    return statement


def _actions(random: Random, family: str) -> list[str]:
    names = family.split()
    return [f"s3:{name}" for name in random.sample(names, random.randint(1, min(3, len(names))))]
