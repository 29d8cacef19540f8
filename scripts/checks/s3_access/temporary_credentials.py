"""The credentials of `assume_role` work, never exceed their user's or their policy's permissions, and expire."""

import time
from datetime import UTC, datetime

from aws_clients import ROLE_ARN, Credentials, Statement, assume_role, client, create_user, policy_document
from expectations import OK, Expectations, outcome
from servers import request

BUCKET, FOREIGN_BUCKET, USER = "reports", "payroll", "carol"
SHARED_KEY, OTHER_KEY = "shared/report", "draft"
LONG_S, SHORT_S = 900, 3
# Expiration times are whole seconds.
ROUNDING_S = 1


def _allow(action: str, *resources: str) -> list[Statement]:
    return [{"Effect": "Allow", "Action": action, "Resource": [f"arn:aws:s3:::{each}" for each in resources]}]


def check(address: str, root: Credentials, expect: Expectations) -> None:
    admin, iam = client("s3", address, root), client("iam", address, root)
    for bucket in (BUCKET, FOREIGN_BUCKET):
        admin.create_bucket(Bucket=bucket)
        for key in (SHARED_KEY, OTHER_KEY):
            admin.put_object(Bucket=bucket, Key=key, Body=b"report")
    user = create_user(iam, USER)
    policy = policy_document(_allow("s3:*", BUCKET, f"{BUCKET}/*"))
    iam.put_user_policy(UserName=USER, PolicyName="reports", PolicyDocument=policy)
    _expect_inherited(address, user, expect)
    for creator in (user, root):
        _expect_narrowed(address, creator, expect)
    _expect_token_required(address, user, expect)
    _expect_expiry(address, user, expect)
    s3 = client("s3", address, assume_role(client("sts", address, user), LONG_S))
    iam.delete_user_policy(UserName=USER, PolicyName="reports")
    expect.denied("a session's read after its user lost the permission", s3.get_object, Bucket=BUCKET, Key=SHARED_KEY)


def _expect_inherited(address: str, user: Credentials, expect: Expectations) -> None:
    sts = client("sts", address, user)
    for name, policy in (("no policy", []), ("a policy that allows everything", _allow("s3:*", "*"))):
        s3 = client("s3", address, assume_role(sts, LONG_S, policy))
        expect.succeeds(f"a write with {name}", s3.put_object, Bucket=BUCKET, Key="new", Body=name.encode())
        expect.equal(f"a read with {name}", s3.get_object(Bucket=BUCKET, Key="new")["Body"].read(), name.encode())
        expect.denied(f"a read beyond the user's with {name}", s3.get_object, Bucket=FOREIGN_BUCKET, Key=SHARED_KEY)


def _expect_narrowed(address: str, creator: Credentials, expect: Expectations) -> None:
    session = assume_role(client("sts", address, creator), LONG_S, _allow("s3:GetObject", f"{BUCKET}/shared/*"))
    s3, who = client("s3", address, session), f"by a narrowed session of {creator.access_key}"
    expect.succeeds(f"a read {who}", s3.get_object, Bucket=BUCKET, Key=SHARED_KEY)
    expect.denied(f"a read of another key {who}", s3.get_object, Bucket=BUCKET, Key=OTHER_KEY)
    expect.denied(f"a write {who}", s3.put_object, Bucket=BUCKET, Key=SHARED_KEY, Body=b"new")
    expect.denied(f"a listing {who}", s3.list_objects_v2, Bucket=BUCKET)
    expect.denied(f"DeleteBucketPolicy {who}", s3.delete_bucket_policy, Bucket=BUCKET)
    expect.denied(f"CreateAccessKey {who}", client("iam", address, session).create_access_key, UserName=USER)
    sts = client("sts", address, session)
    expect.denied(f"AssumeRole {who}", sts.assume_role, RoleArn=ROLE_ARN, RoleSessionName="wider")


def _expect_token_required(address: str, user: Credentials, expect: Expectations) -> None:
    sts = client("sts", address, user)
    narrow, wide = assume_role(sts, LONG_S, _allow("s3:ListBucket", BUCKET)), assume_role(sts, LONG_S)
    refusals = ("AccessDenied", "InvalidAccessKeyId", "InvalidToken", "SignatureDoesNotMatch")
    for name, credentials in (
        ("no token", wide._replace(session_token=None)),
        ("a truncated token", wide._replace(session_token=str(wide.session_token)[:-8])),
        ("another session's token", narrow._replace(session_token=wide.session_token)),
        ("another session's secret key", wide._replace(secret_key=narrow.secret_key)),
    ):
        code = outcome(client("s3", address, credentials).get_object, Bucket=BUCKET, Key=SHARED_KEY)
        expect.equal(f"a read with {name} is refused ({code})", code in refusals, True)


def _expect_expiry(address: str, user: Credentials, expect: Expectations) -> None:
    sts = client("sts", address, user)
    issued = sts.assume_role(RoleArn=ROLE_ARN, RoleSessionName="short", DurationSeconds=SHORT_S)["Credentials"]
    remaining_s = (issued["Expiration"] - datetime.now(UTC)).total_seconds()
    expect.equal(f"Expiration, in {remaining_s:.1f} s, is as requested", 0 < remaining_s <= SHORT_S + ROUNDING_S, True)
    s3 = client("s3", address, Credentials(issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"]))
    url = s3.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": SHARED_KEY}, ExpiresIn=LONG_S)

    def read() -> tuple[str, int]:
        presigned_status = request(address, "GET", url.removeprefix(f"http://{address}"))[0]
        return outcome(s3.get_object, Bucket=BUCKET, Key=SHARED_KEY), presigned_status

    expect.equal("a read and a presigned read before expiry", read(), (OK, 200))
    time.sleep(SHORT_S + ROUNDING_S)
    expect.equal("a read and a presigned read after expiry", read(), ("ExpiredToken", 400))
