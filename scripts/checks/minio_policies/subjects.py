"""dulse and MinIO under test. After each scenario, the bucket's current versions are as scenario.py describes them."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlencode

from connection import ANONYMOUS, DENIED, ROOT, Connection
from if_exists import without_if_exists
from scenario import BUCKET, COPY_SOURCES, OBJECTS, USER, WRITES, Caller, Scenario
from wire import send

from aws_clients import Credentials, Statement, assume_role, client, create_user, policy_document
from minio_client import Alias, Mc
from s3_endpoints import ACCESS_KEY, SECRET_KEY

POLICY_NAME = "generated"
ALLOW_ALL: list[Statement] = [{"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}]
SESSION_SECONDS = 900


class Subject(ABC):
    def __init__(self, address: str, user: Credentials) -> None:
        self.connection, self.user = Connection(address), user
        self.s3, self.sts = client("s3", address, ROOT), client("sts", address, user)
        self.s3.create_bucket(Bucket=BUCKET)
        self.s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
        self.s3.put_bucket_tagging(Bucket=BUCKET, Tagging={"TagSet": [{"Key": "team", "Value": "red"}]})
        self.version_ids: dict[str, str] = {}
        for key in (*OBJECTS, *COPY_SOURCES):
            self._store(key)

    @abstractmethod
    def put_user_policy(self, policy: Sequence[Statement]) -> None: ...

    def translate(self, policy: Sequence[Statement]) -> Sequence[Statement]:
        return policy

    def run(self, scenario: Scenario) -> list[str]:
        """The outcome of each request."""
        credentials = self._install(scenario)
        outcomes = [
            send(self.connection, credentials, request, self.version_ids.get(request.key, ""))
            for request in scenario.requests
        ]
        if scenario.caller is Caller.ANONYMOUS:
            self.s3.delete_bucket_policy(Bucket=BUCKET)
        for request, outcome in zip(scenario.requests, outcomes, strict=True):
            if request.operation in WRITES and outcome != DENIED:
                self._store(request.key)
        return outcomes

    def _install(self, scenario: Scenario) -> Credentials:
        policies = [self.translate(policy) for policy in scenario.policies]
        if scenario.caller is Caller.ANONYMOUS:
            self.s3.put_bucket_policy(Bucket=BUCKET, Policy=policy_document(policies[0]))
            return ANONYMOUS
        credentials = self.user
        if scenario.caller is Caller.SESSION:
            # A Deny with NotAction would also cover sts:AssumeRole.
            self.put_user_policy(ALLOW_ALL)
            credentials = assume_role(self.sts, SESSION_SECONDS, policies[1])
        self.put_user_policy(policies[0])
        return credentials

    def _store(self, key: str) -> None:
        tagging = {"Tagging": urlencode(OBJECTS[key])} if OBJECTS.get(key) else {}
        self.version_ids[key] = self.s3.put_object(Bucket=BUCKET, Key=key, Body=b"old", **tagging)["VersionId"]


class DulseSubject(Subject):
    def __init__(self, address: str) -> None:
        self.iam = client("iam", address, ROOT)
        super().__init__(address, create_user(self.iam, USER))

    def put_user_policy(self, policy: Sequence[Statement]) -> None:
        self.iam.put_user_policy(UserName=USER, PolicyName=POLICY_NAME, PolicyDocument=policy_document(policy))


class MinioSubject(Subject):
    def __init__(self, address: str, mc_program: str, directory: Path) -> None:
        self.mc = Mc(mc_program, directory, {"minio": Alias(address, ACCESS_KEY, SECRET_KEY)})
        user = Credentials(USER, f"{USER}-secret-key")
        self.mc.run("admin", "user", "add", "minio", user.access_key, user.secret_key)
        self.put_user_policy(ALLOW_ALL)
        self.mc.run("admin", "policy", "attach", "minio", POLICY_NAME, f"--user={USER}")
        super().__init__(address, user)

    def put_user_policy(self, policy: Sequence[Statement]) -> None:
        file = self.mc.directory / "policy.json"
        file.write_text(policy_document(policy))
        self.mc.run("admin", "policy", "create", "minio", POLICY_NAME, str(file))

    def translate(self, policy: Sequence[Statement]) -> Sequence[Statement]:
        return without_if_exists(policy)
