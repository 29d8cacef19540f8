"""boto3's IAM client creates a user, a policy and a key, which have exactly the policy's permissions until removed."""

import json
from typing import Any

from aws_clients import Credentials, client, create_user, policy_document, user_arn
from expectations import Expectations, outcome

BUCKET, USER, POLICY_NAME = "homes", "alice", "home"
OWN_KEY, FOREIGN_KEY = f"{USER}/notes", "bob/notes"
POLICY = policy_document(
    [
        {
            "Effect": "Allow",
            "Action": ["s3:GetObject", "s3:PutObject"],
            "Resource": f"arn:aws:s3:::{BUCKET}/${{aws:username}}/*",
        },
        {
            "Effect": "Allow",
            "Action": "s3:ListBucket",
            "Resource": f"arn:aws:s3:::{BUCKET}",
            "Condition": {"StringLike": {"s3:prefix": "${aws:username}/*"}},
        },
    ]
)


def check(address: str, root: Credentials, expect: Expectations) -> None:
    admin, iam = client("s3", address, root), client("iam", address, root)
    admin.create_bucket(Bucket=BUCKET)
    for key in (OWN_KEY, FOREIGN_KEY):
        admin.put_object(Bucket=BUCKET, Key=key, Body=b"notes")
    user = create_user(iam, USER)
    s3 = client("s3", address, user)
    expect.denied("a read without a policy", s3.get_object, Bucket=BUCKET, Key=OWN_KEY)
    iam.put_user_policy(UserName=USER, PolicyName=POLICY_NAME, PolicyDocument=POLICY)
    _expect_described(iam, user, expect)
    expect.equal("GetCallerIdentity", client("sts", address, user).get_caller_identity()["Arn"], user_arn(USER))
    _expect_permissions(s3, expect)
    _expect_no_administration(client("iam", address, user), expect)
    _expect_revocation(iam, s3, user, expect)


def _expect_described(iam: Any, user: Credentials, expect: Expectations) -> None:
    expect.equal("GetUser", iam.get_user(UserName=USER)["User"]["Arn"], user_arn(USER))
    expect.equal("ListUsers has the user", USER in [each["UserName"] for each in iam.list_users()["Users"]], True)
    keys = iam.list_access_keys(UserName=USER)["AccessKeyMetadata"]
    expect.equal("ListAccessKeys", [(key["AccessKeyId"], key["Status"]) for key in keys], [(user.access_key, "Active")])
    expect.equal("ListUserPolicies", iam.list_user_policies(UserName=USER)["PolicyNames"], [POLICY_NAME])
    stored = iam.get_user_policy(UserName=USER, PolicyName=POLICY_NAME)["PolicyDocument"]
    expect.equal("GetUserPolicy", stored, json.loads(POLICY))
    expect.equal("creating the user again", outcome(iam.create_user, UserName=USER), "EntityAlreadyExists")
    malformed = outcome(iam.put_user_policy, UserName=USER, PolicyName=POLICY_NAME, PolicyDocument="{")
    expect.equal("a malformed policy", malformed, "MalformedPolicyDocument")


def _expect_permissions(s3: Any, expect: Expectations) -> None:
    expect.succeeds("a write to the user's prefix", s3.put_object, Bucket=BUCKET, Key=OWN_KEY, Body=b"new")
    expect.equal("a read of the user's prefix", s3.get_object(Bucket=BUCKET, Key=OWN_KEY)["Body"].read(), b"new")
    expect.succeeds("a listing of the user's prefix", s3.list_objects_v2, Bucket=BUCKET, Prefix=f"{USER}/")
    expect.denied("a read of another prefix", s3.get_object, Bucket=BUCKET, Key=FOREIGN_KEY)
    expect.denied("a write to another prefix", s3.put_object, Bucket=BUCKET, Key=FOREIGN_KEY, Body=b"new")
    source = {"Bucket": BUCKET, "Key": FOREIGN_KEY}
    expect.denied("a copy from another prefix", s3.copy_object, Bucket=BUCKET, Key=OWN_KEY, CopySource=source)
    expect.denied("a listing of the bucket", s3.list_objects_v2, Bucket=BUCKET)
    expect.denied("a delete", s3.delete_object, Bucket=BUCKET, Key=OWN_KEY)
    expect.denied("creating a bucket", s3.create_bucket, Bucket="of-alice")


def _expect_no_administration(iam: Any, expect: Expectations) -> None:
    expect.denied("CreateUser by a user", iam.create_user, UserName="mallory")
    expect.denied("ListUsers by a user", iam.list_users)
    expect.denied("PutUserPolicy by a user", iam.put_user_policy, UserName=USER, PolicyName="b", PolicyDocument=POLICY)


def _expect_revocation(iam: Any, s3: Any, user: Credentials, expect: Expectations) -> None:
    def read() -> str:
        return outcome(s3.get_object, Bucket=BUCKET, Key=OWN_KEY)

    iam.update_access_key(UserName=USER, AccessKeyId=user.access_key, Status="Inactive")
    expect.equal("a read with an inactive key", read(), "InvalidAccessKeyId")
    iam.update_access_key(UserName=USER, AccessKeyId=user.access_key, Status="Active")
    expect.succeeds("a read with a reactivated key", s3.get_object, Bucket=BUCKET, Key=OWN_KEY)
    expect.equal("deleting a user who has a key", outcome(iam.delete_user, UserName=USER), "DeleteConflict")
    iam.delete_user_policy(UserName=USER, PolicyName=POLICY_NAME)
    expect.equal("a read after the policy is deleted", read(), "AccessDenied")
    iam.delete_access_key(UserName=USER, AccessKeyId=user.access_key)
    expect.equal("a read with a deleted key", read(), "InvalidAccessKeyId")
    iam.delete_user(UserName=USER)
    expect.equal("GetUser of a deleted user", outcome(iam.get_user, UserName=USER), "NoSuchEntity")
