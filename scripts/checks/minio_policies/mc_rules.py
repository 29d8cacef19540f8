"""Where dulse follows a rule that AWS documents, and MinIO does not. Each names its page."""

from policy_driver import DocumentedDifference


class Rule(DocumentedDifference):
    SELF_SERVICE = (
        "every user may create and list its own keys, and change its secret",
        "that takes a policy",
        "IAM User Guide, Allows IAM users to manage their own credentials",
    )
    BUILT_IN_POLICY = (
        "a built-in policy can be replaced",
        "it cannot be changed",
        "IAM User Guide, Managed policies and inline policies",
    )
    UNKNOWN_POLICY = (
        "detaching a policy that does not exist succeeds",
        "it is NoSuchEntity",
        "IAM API Reference, DetachUserPolicy, Errors",
    )
    UNION_OF_POLICIES = (
        "a member of a disabled group also loses its other policies",
        "any policy of a user or its groups can allow a request",
        "IAM User Guide, Policy evaluation logic",
    )
    KEY_STATUS = (
        "disabling or enabling a key removes its policy",
        "only its status changes",
        "IAM API Reference, UpdateAccessKey",
    )
    KEY_DESCRIPTION = (
        "a key without a policy is described with those of its user",
        "a key's description has no policies",
        "IAM API Reference, AccessKeyMetadata",
    )
    SESSION_LISTING = (
        "temporary credentials can be listed",
        "they are not stored with the user",
        "IAM User Guide, Temporary security credentials in IAM",
    )
