"""The policies of the sequence, in MinIO's dialect, and the requests that tell them apart."""

from typing import NamedTuple

from aws_clients import Statement, policy_document

BUCKETS = ("photos", "app-logs")
OBJECTS = ("photos/public/a", "photos/private/a", "photos/alice/a", "photos/user-1/a", "app-logs/a")
# The subject of the administrative requests, which leave it as it is.
BYSTANDER = "bystander"
ADMIN = "minio/admin/v3/"


def statement(effect: str, actions: str, resources: str = "", **more: object) -> Statement:
    named = {"Resource": [f"arn:aws:s3:::{name}" for name in resources.split()]} if resources else {}
    return {"Effect": effect, "Action": actions.split(), **named, **more}


S3_POLICIES = {
    "photos": [statement("Allow", "s3:*", "photos/*")],
    "public": [statement("Allow", "s3:*", "photos/public/*")],
    "logs": [statement("Allow", "s3:GetObject s3:ListBucket", "app-logs app-logs/*")],
    "tags": [statement("Allow", "s3:Get*Tagging s3:ListAllMyBuckets", "*")],
    "home": [
        statement("Allow", "s3:GetObject s3:PutObject s3:DeleteObject", "photos/${aws:username}/*"),
        statement("Allow", "s3:ListBucket", "photos", Condition={"StringLike": {"s3:prefix": ["${aws:username}/*"]}}),
    ],
    "versions": [statement("Allow", "s3:GetObjectVersion s3:DeleteObjectVersion s3:ListBucketVersions", "photos/*")],
    "not-private": [statement("Allow", "s3:*", "*"), statement("Deny", "s3:*", "*/private/*")],
    "not-logs": [statement("Allow", "s3:*", "*"), statement("Deny", "s3:*", "*-logs/*")],
    "not-versions": [statement("Allow", "s3:*", "*"), statement("Deny", "s3:GetObjectVersion", "photos/*")],
    "no-deletes": [statement("Deny", "s3:DeleteObject", "*")],
}
POLICIES = S3_POLICIES | {
    "helpdesk": [statement("Allow", "admin:GetUser admin:ListGroups admin:EnableUser admin:EnableGroup")],
    "delegate": [statement("Allow", "admin:GetPolicy admin:AttachUserOrGroupPolicy")],
}
BUILT_IN = ("consoleAdmin", "diagnostics", "readonly", "readwrite", "writeonly")
FILES = {f"{name}.json": policy_document(statements) for name, statements in POLICIES.items()} | {
    "invalid.json": policy_document([statement("Allow", "s3:GetObjects", "photos/*")])
}


class Request(NamedTuple):
    method: str
    path: str
    query: str = ""

    def __str__(self) -> str:
        return f"{self.method} /{self.path}?{self.query}".rstrip("?")


REQUESTS = (
    Request("GET", ""),
    *(Request("GET", bucket, query) for bucket in BUCKETS for query in ("list-type=2", "versions", "location")),
    *(Request("GET", "photos", f"list-type=2&prefix={prefix}/") for prefix in ("alice", "public")),
    *(Request("GET", path) for path in OBJECTS),
    *(Request("PUT", path) for path in OBJECTS),
    *(Request("DELETE", f"{path}-absent") for path in OBJECTS[1:]),
    Request("HEAD", "photos"),
    Request("GET", "photos", "uploads"),
    Request("GET", "photos", "versioning"),
    Request("GET", OBJECTS[0], "tagging"),
    Request("GET", OBJECTS[0], "versionId=null"),
    Request("DELETE", f"{OBJECTS[0]}-absent", "versionId=null"),
    Request("GET", f"{ADMIN}info"),
    Request("GET", f"{ADMIN}groups"),
    Request("GET", f"{ADMIN}user-info", "accessKey=admin"),
    Request("GET", f"{ADMIN}info-canned-policy", "name=logs&v=2"),
    Request("PUT", f"{ADMIN}set-user-status", f"accessKey={BYSTANDER}&status=enabled"),
    Request("PUT", f"{ADMIN}set-group-status", f"group={BYSTANDER}&status=enabled"),
    Request("PUT", f"{ADMIN}set-user-or-group-policy", f"userOrGroup={BYSTANDER}&isGroup=false&policyName=logs"),
)
