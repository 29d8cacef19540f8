"""The processes of a history, and what boto3 reads from them."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from dulse_process import Dulse
from launcher import Word, wait_until
from process import ScriptError
from s3_endpoints import Endpoint

LIMIT_S = 60


class Outcome(NamedTuple):
    code: int
    stdout: str
    output: str


class Reading(NamedTuple):
    """What a GET of a key gives."""

    body: bytes
    metadata: dict[str, str]
    tags: list[dict[str, str]]
    is_held: bool


def within_limit(probe: Callable[[], object]) -> bool:
    try:
        return bool(wait_until("a condition holds", probe, LIMIT_S))
    except ScriptError:
        return False


def find(store: Endpoint, bucket: str, key: str, **version: str) -> Any:
    """The response to a GET, or None if there is no such version."""
    try:
        response = store.boto.get_object(Bucket=bucket, Key=key, **version)
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] != 404:
            raise
        return None
    return response | {"Body": response["Body"].read()}


def read(store: Endpoint, bucket: str, key: str) -> Reading | None:
    if (found := find(store, bucket, key)) is None:
        return None
    tags = store.boto.get_object_tagging(Bucket=bucket, Key=key)["TagSet"]
    return Reading(found["Body"], found["Metadata"], tags, found.get("ObjectLockLegalHoldStatus") == "ON")


class Site(Dulse):
    def is_ready(self) -> object:
        """It may lack replicas."""
        return self.has_announced() and self.s3.call("GET", "")[0] == 200

    def run(self, *words: Word) -> Outcome:
        done = self.admin.attempt(*words)
        return Outcome(done.returncode, done.stdout, done.stdout + done.stderr)

    def put_replication_rule(self, bucket: str, destination_bucket: str, **members: object) -> None:
        """Replicates all keys to the target that has the bucket's name."""
        rule = {
            "Status": "Enabled",
            "Filter": {},
            "DeleteMarkerReplication": {"Status": "Enabled"},
            "Destination": {"Bucket": f"arn:aws:s3:::{destination_bucket}"},
            **members,
        }
        configuration = {"Role": f"arn:aws:iam::000000000000:role/{bucket}", "Rules": [rule]}
        self.boto.put_bucket_replication(Bucket=bucket, ReplicationConfiguration=configuration)

    def await_health(self) -> None:
        self.admin("cluster", "wait", "--healthy", f"--timeout={LIMIT_S}s")

    def volume_server(self, directory: Path) -> Dulse:
        return Dulse(directory, f"--master={self.master}", role="volume")
