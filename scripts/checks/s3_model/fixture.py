"""A new bucket and a valid base request for one operation, in which one member at a time is set."""

import contextlib
import itertools
import json
from collections.abc import Iterator
from typing import Any

from gateway import Gateway, Mismatch, Refused
from s3_endpoints import ACCESS_KEY
from shapes import ALL_USERS, FUTURE, Params, lookup, sample, with_member

KEY, SOURCE_KEY = "key", "source"
# What the fixture stores, and what a base request uploads or copies.
STORED, SENT = b"stored data", b"data of the request"
TAGS = [{"Key": "stored", "Value": "tag"}]
RULE = {"Status": "Enabled", "Expiration": {"Days": 30}}
PUBLIC_READ: Params = {
    "AccessControlPolicy": {
        "Owner": {"ID": ACCESS_KEY},
        "Grants": [
            {"Grantee": {"Type": "Group", "URI": ALL_USERS}, "Permission": "READ"},
            {"Grantee": {"Type": "CanonicalUser", "ID": ACCESS_KEY}, "Permission": "FULL_CONTROL"},
        ],
    }
}
PUBLIC_POLICY = json.dumps(
    {
        "Version": "2012-10-17",
        "Statement": [
            {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket-*/*"}
        ],
    }
)
TARGET = "paused"
TARGET_ARN = f"arn:aws:sqs:us-east-1:000000000000:{TARGET}"
CREATED: Params = {"Events": ["s3:ObjectCreated:*"]}
# What a valid request needs beyond the members that the model requires.
BASES: dict[str, Params] = {
    "DeleteObjects": {"Delete": {"Objects": [{"Key": KEY}]}},
    "PutBucketAcl": PUBLIC_READ,
    "PutBucketCors": {"CORSConfiguration": {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}},
    "PutBucketEncryption": {
        "ServerSideEncryptionConfiguration": {
            "Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"}}]
        }
    },
    "PutBucketLifecycle": {"LifecycleConfiguration": {"Rules": [RULE | {"Prefix": "old/"}]}},
    "PutBucketLifecycleConfiguration": {"LifecycleConfiguration": {"Rules": [RULE | {"Filter": {}}]}},
    "PutBucketNotification": {"NotificationConfiguration": {"QueueConfiguration": CREATED | {"Queue": TARGET_ARN}}},
    "PutBucketNotificationConfiguration": {
        "NotificationConfiguration": {"QueueConfigurations": [CREATED | {"QueueArn": TARGET_ARN}]}
    },
    "PutBucketOwnershipControls": {"OwnershipControls": {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}},
    "PutBucketPolicy": {"Policy": PUBLIC_POLICY},
    "PutBucketTagging": {"Tagging": {"TagSet": TAGS}},
    "PutBucketVersioning": {"VersioningConfiguration": {"Status": "Enabled"}},
    "PutBucketWebsite": {"WebsiteConfiguration": {"IndexDocument": {"Suffix": "index.html"}}},
    "PutObject": {"Body": SENT},
    "PutObjectAcl": PUBLIC_READ,
    "PutObjectLegalHold": {"LegalHold": {"Status": "ON"}},
    "PutObjectLockConfiguration": {
        "ObjectLockConfiguration": {
            "ObjectLockEnabled": "Enabled",
            "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}},
        }
    },
    "PutObjectRetention": {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": FUTURE}},
    "PutPublicAccessBlock": {"PublicAccessBlockConfiguration": {"BlockPublicAcls": True}},
    "UploadPart": {"Body": SENT},
}
# An operation that reads or deletes one of these needs it to be there.
SETTERS = {
    "BucketCors": "PutBucketCors",
    "BucketEncryption": "PutBucketEncryption",
    "BucketLifecycle": "PutBucketLifecycleConfiguration",
    "BucketOwnershipControls": "PutBucketOwnershipControls",
    "BucketPolicy": "PutBucketPolicy",
    "BucketTagging": "PutBucketTagging",
    "BucketWebsite": "PutBucketWebsite",
    "ObjectLegalHold": "PutObjectLegalHold",
    "ObjectRetention": "PutObjectRetention",
    "PublicAccessBlock": "PutPublicAccessBlock",
}
# The members of a base request that must not be combined with another.
EXCLUDES = {
    "ACL": "AccessControlPolicy",
    "AccessControlPolicy.Grants.Grantee.EmailAddress": "AccessControlPolicy.Grants.Grantee.URI",
    "AccessControlPolicy.Grants.Grantee.ID": "AccessControlPolicy.Grants.Grantee.URI",
    "Grant": "AccessControlPolicy",
    "LifecycleConfiguration.Rules.Expiration": "LifecycleConfiguration.Rules.Expiration.Days",
    "LifecycleConfiguration.Rules.Prefix": "LifecycleConfiguration.Rules.Filter",
    "ObjectLockConfiguration.Rule.DefaultRetention.Years": "ObjectLockConfiguration.Rule.DefaultRetention.Days",
}
_numbers = itertools.count()


def expect(found: Any, expected: Any) -> None:
    if found != expected:
        raise Mismatch(f"expected {expected!r}, found {found!r}")


class Fixture:
    def __init__(self, gateway: Gateway, operation: str, path: str = "", quick: bool = False) -> None:
        self.gateway, self.operation, self.path, self.quick = gateway, operation, path, quick
        self.shape = gateway.model.operation_model(operation).input_shape
        self.bucket = f"bucket-{next(_numbers):05}"
        self.upload_id = ""
        # The SSE-C members for the parts and the completion of an upload.
        self.upload_key: Params = {}
        # The responses that stored KEY, SOURCE_KEY and part 1.
        self.object: Params = {}
        self.source: Params = {}
        self.part: Params = {}
        self.base: Params = sample(self.shape) | self._address(operation) | BASES.get(operation, {})
        if operation != "CreateBucket":
            self._populate()

    def _populate(self) -> None:
        self.call("CreateBucket", ObjectLockEnabledForBucket=self.operation != "PutBucketVersioning")
        stored = {"Metadata": {"stored": "metadata"}, "Tagging": "stored=tag"}
        if "Key" in self.base or "Delete" in self.base:
            self.object = self.call("PutObject", Body=STORED, **stored)
        if "CopySource" in self.base:
            self.source = self.call("PutObject", Key=SOURCE_KEY, Body=SENT, **stored)
            self.base["CopySource"] = f"{self.bucket}/{SOURCE_KEY}"
        if "UploadId" in self.base:
            self.start_upload()
        if self.operation.endswith("BucketReplication"):
            self._prepare_replication()
        for subject, setter in SETTERS.items():
            if subject in self.operation and not self.operation.startswith("Put"):
                self.call(setter, **BASES[setter])

    def _prepare_replication(self) -> None:
        """A target serves one bucket, so this one gets its own."""
        self.gateway.add_s3_target(self.bucket)
        rule = {"Status": "Enabled", "Destination": {"Bucket": f"arn:aws:s3:::{self.bucket}"}}
        configuration = {"Role": f"arn:aws:iam::000000000000:role/{self.bucket}", "Rules": [rule]}
        if self.operation.startswith("Put"):
            self.base["ReplicationConfiguration"] = configuration
        else:
            self.call("PutBucketReplication", ReplicationConfiguration=configuration)

    def _address(self, operation: str) -> Params:
        required = self.gateway.model.operation_model(operation).input_shape.required_members
        address = {"Bucket": self.bucket, "Key": KEY, "UploadId": self.upload_id, "PartNumber": 1}
        return {name: value for name, value in address.items() if name in required}

    @property
    def member(self) -> str:
        return self.path.rpartition(".")[2]

    def call(self, operation: str, **params: Any) -> Params:
        """Calls any operation, by default on this fixture's bucket, key and upload."""
        return self.gateway.call(operation, self._address(operation) | params)

    def start_upload(self, **params: Any) -> None:
        """Starts an upload with one part, and points the base request at it."""
        self.upload_id = self.call("CreateMultipartUpload", **params)["UploadId"]
        self.part = self.upload_part(1, STORED, params.get("ChecksumAlgorithm"))
        self.base |= self._address(self.operation)
        if self.operation == "CompleteMultipartUpload":
            self.base["MultipartUpload"] = {"Parts": [self.part]}

    def upload_part(self, number: int, body: bytes, algorithm: str | None = None) -> Params:
        """Returns the part as CompleteMultipartUpload lists it."""
        options = {"ChecksumAlgorithm": algorithm} if algorithm else {}
        part = self.call("UploadPart", PartNumber=number, Body=body, **options, **self.upload_key)
        return {"PartNumber": number} | {name: part[name] for name in ("ETag", f"Checksum{algorithm}") if name in part}

    def complete(self, *parts: Params) -> None:
        self.call("CompleteMultipartUpload", MultipartUpload={"Parts": list(parts)}, **self.upload_key)

    def set(self, path: str, value: Any) -> None:
        self.base = with_member(self.shape, self.base, path, value)

    def send(self, value: Any, corrupt: bool = False) -> Params:
        """Sends the base request with the member under test set to `value`, or without it for None."""
        params = self.base
        for prefix, excluded in EXCLUDES.items():
            if self.path.startswith(prefix) and lookup(params, excluded) is not None:
                params = with_member(self.shape, params, excluded, None)
        if self.path:
            params = with_member(self.shape, params, self.path, value)
        return self.gateway.call(self.operation, params, corrupt)

    def write(self, value: Any) -> Params:
        """Like `send`, but completes an upload that it starts."""
        response = self.send(value)
        if self.operation == "CreateMultipartUpload":
            self.upload_id = response["UploadId"]
            self.complete(self.upload_part(1, SENT, response.get("ChecksumAlgorithm")))
        return response

    def fails(self, value: Any, error: str, corrupt: bool = False) -> None:
        """`error` is a status and a code, such as "404 NoSuchKey"."""
        try:
            self.send(value, corrupt)
        except Refused as refusal:
            status, code = error.split()
            # A response without a body has only its status. DeleteObjects reports errors in a 200.
            statuses = (int(status), 200) if self.operation == "DeleteObjects" else (int(status),)
            if refusal.status not in statuses or refusal.code not in (code, status):
                raise Mismatch(f"expected {error}, but {refusal}") from None
        else:
            raise Mismatch(f"expected {error}, but the request succeeded")

    def rejects(self, value: Any, error: str, corrupt: bool = False) -> None:
        with contextlib.nullcontext() if self.quick else self.unchanged():
            self.fails(value, error, corrupt)

    @contextlib.contextmanager
    def unchanged(self) -> Iterator[None]:
        before = self.gateway.dump(self.bucket)
        yield
        after = self.gateway.dump(self.bucket)
        if changed := [name for name in before | after if before.get(name) != after.get(name)]:
            raise Mismatch(f"state changed: {', '.join(changed[:3])}")
