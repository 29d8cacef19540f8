"""The requests whose cost is measured, and the server that answers them."""

import time
from concurrent.futures import ThreadPoolExecutor
from enum import StrEnum
from typing import NamedTuple
from urllib.parse import quote, urlencode

from candidates import BUCKET, BUCKET_ARN, Candidate

import servers
from aws_clients import ROLE_ARN, Credentials, Statement, client, create_user, policy_document
from process import ScriptError
from s3_client import S3
from s3_endpoints import ACCESS_KEY, SECRET_KEY

USER, BATCH, SHORT_KEY_BYTES, LONG_KEY_BYTES = "app", 1000, 64, 1024
POLICY_BYTES, SESSION_POLICY_BYTES = 20 << 10, 2 << 10
LONG_KEY = "a" * LONG_KEY_BYTES
# Nothing may be written, so that no figure includes a commit.
READING: Statement = {"Effect": "Allow", "Action": ["s3:Get*", "s3:List*"], "Resource": f"{BUCKET_ARN}*"}
PRINCIPAL: Statement = {"Principal": {"AWS": USER}}


class Workload(StrEnum):
    GET = "GetObject"
    PUT = "PutObject"
    COPY = "CopyObject"
    LIST = "Listing with metadata, 1,000 keys"
    DELETE = "DeleteObjects, 1,000 keys of 64 bytes"
    DELETE_LONG = "DeleteObjects, 1,000 keys of 1 KiB"


class Cost(NamedTuple):
    cpu_ms: float
    is_over_limit: bool


class Subject:
    def __init__(self, address: str, pid: int) -> None:
        root = Credentials(ACCESS_KEY, SECRET_KEY)
        # What clock_getcpuclockid returns on Linux. /proc counts only in ticks.
        self.address, self.cpu_clock = address, ~pid << 3 | 2
        self.s3, self.iam = client("s3", address, root), client("iam", address, root)
        self.user = create_user(self.iam, USER)
        self.sts = client("sts", address, self.user)
        self.s3.create_bucket(Bucket=BUCKET)
        keys = [LONG_KEY, *(f"{number:03}".ljust(SHORT_KEY_BYTES, "a") for number in range(BATCH))]
        tags = urlencode({f"{'é' * number}é": "a" * 16 for number in range(10)})
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda key: self.s3.put_object(Bucket=BUCKET, Key=key, Tagging=tags), keys))

    def measure(self, workload: Workload, candidate: Candidate, has_policies: bool = True) -> Cost:
        """The first request after the policies were set, which also parses them."""
        credentials = self._install(candidate, has_policies)
        method, path, parameters, body = _request(workload, candidate)
        if credentials.session_token:
            parameters["X-Amz-Security-Token"] = credentials.session_token
        signer = S3(self.address, credentials.access_key, credentials.secret_key)
        target = "/" + next(signer.links(method, [path], urlencode(parameters)))
        headers = {"Referer": candidate.text(candidate.header_bytes).encode()}
        before = time.clock_gettime(self.cpu_clock)
        status, _, content = servers.request(self.address, method, target, body, headers)
        cpu_ms = 1000 * (time.clock_gettime(self.cpu_clock) - before)
        if status != 200 and b"<Code>AccessDenied<" not in content:
            raise ScriptError(f"{workload} under {candidate} returned {status}: {content[:300]!r}")
        return Cost(cpu_ms, b"work limit" in content)

    def _install(self, candidate: Candidate, has_policies: bool) -> Credentials:
        def document(size: int, principal: Statement) -> str:
            # A new Sid keeps the gateway from finding the policy in its cache.
            first = {**READING, "Sid": str(time.monotonic_ns())}
            return (
                candidate.policy(size, first, principal) if has_policies else policy_document([{**first, **principal}])
            )

        credentials = self.user
        if candidate.is_session:
            self._put_user_policies(policy_document([READING]))
            policy = document(SESSION_POLICY_BYTES, {})
            issued = self.sts.assume_role(RoleArn=ROLE_ARN, RoleSessionName="bench", Policy=policy)["Credentials"]
            credentials = Credentials(issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"])
        self.s3.put_bucket_policy(Bucket=BUCKET, Policy=document(POLICY_BYTES, PRINCIPAL))
        self._put_user_policies(document(POLICY_BYTES, {}))
        return credentials

    def _put_user_policies(self, text: str) -> None:
        for name in ("first", "second"):
            self.iam.put_user_policy(UserName=USER, PolicyName=name, PolicyDocument=text)


def _request(workload: Workload, candidate: Candidate) -> tuple[str, str, dict[str, str], bytes]:
    """The method, path, query and body. The query of a presigned request may carry its `x-amz-` headers."""
    parameters = {f"x-{number}": "" for number in range(1100)} if candidate.padding == "parameters" else {}
    if workload is Workload.GET:
        return "GET", f"{BUCKET}/{LONG_KEY}", parameters, b""
    if workload is Workload.LIST:
        return "GET", BUCKET, parameters | {"list-type": "2", "metadata": "true"}, b""
    if workload in (Workload.DELETE, Workload.DELETE_LONG):
        key = candidate.text(SHORT_KEY_BYTES if workload is Workload.DELETE else LONG_KEY_BYTES)
        objects = f"<Object><Key>{key}</Key><ETag>{candidate.text(32)}</ETag></Object>" * BATCH
        return "POST", BUCKET, parameters | {"delete": ""}, f"<Delete>{objects}</Delete>".encode()
    padding = "&b" * 5000 if candidate.padding == "tags" else ""
    parameters["x-amz-tagging"] = f"a={quote(candidate.text(candidate.header_bytes))}{padding}"
    if workload is Workload.COPY:
        parameters |= {"x-amz-copy-source": f"{BUCKET}/{LONG_KEY}", "x-amz-tagging-directive": "REPLACE"}
    return "PUT", f"{BUCKET}/{candidate.text(LONG_KEY_BYTES)}", parameters, b""
