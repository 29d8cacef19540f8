"""dulse or MinIO, as `mc admin` and signed requests see it."""

import json
import re
from pathlib import Path
from typing import Any, NamedTuple

from connection import ALLOWED, DENIED, Connection
from mc_policies import BUCKETS, FILES, OBJECTS, Request

from aws_clients import Credentials
from launcher import attempt
from minio_client import COMMAND_LIMIT_S, Alias, Mc
from process import ScriptError
from s3_endpoints import Endpoint

CALLERS = ("admin", "alice")
TIMES = ("CreateDate", "UpdateDate", "timestamp")
# Only dulse has these policies.
OF_AWS = re.compile("AdministratorAccess|AmazonS3")


class Result(NamedTuple):
    succeeded: bool
    output: str

    def meaning(self) -> list[str]:
        """The output without its order, its layout, and the times of the request."""
        try:
            documents = [json.loads(self.output)]
        except ValueError:
            untimed = (line for line in self.output.splitlines() if not line.startswith("Query time"))
            documents = [json.loads(line) if line.startswith("{") else line for line in untimed]
        lines = (json.dumps(_normalized(document)) for document in documents)
        return sorted(line for line in lines if not OF_AWS.search(line))


def _normalized(value: Any) -> Any:
    if isinstance(value, str):
        return sorted(re.findall(r"[^\s,\[\]]+", value))
    if isinstance(value, list):
        return sorted(map(_normalized, value), key=json.dumps)
    if not isinstance(value, dict):
        return value
    if "svcaccs" in value:
        # MinIO's release lists nothing else of a key.
        value["svcaccs"] = [[key["accessKey"], key["expiration"]] for key in value["svcaccs"] or []]
    return {name: _normalized(value[name]) for name in sorted(value) if value[name] and name not in TIMES}


class Server:
    def __init__(self, endpoint: Endpoint, mc_program: str) -> None:
        self.endpoint, address = endpoint, endpoint.s3.address
        self.connection = Connection(address)
        aliases = {name: Alias(address, name, f"{name}-secret-0") for name in CALLERS}
        self.mc = Mc(mc_program, Path(f"{endpoint.directory}-mc"), aliases | {"root": Alias(address, *endpoint.key)})
        for name, text in FILES.items():
            (self.mc.directory / name).write_text(text)

    def store_objects(self) -> None:
        for path in (*BUCKETS, *OBJECTS):
            if (status := self.endpoint.s3.call("PUT", path)[0]) != 200:
                raise ScriptError(f"PUT /{path} returned {status}")

    def admin(self, command: str) -> Result:
        words, env = self.mc.invocation(["admin", *command.split()])
        done = attempt(*words, cwd=self.mc.directory, env=env, limit_s=COMMAND_LIMIT_S)
        return Result(done.returncode == 0, (done.stdout + done.stderr).strip())

    def decide(self, key: Credentials, request: Request) -> str:
        response = self.connection.send(key, request.method, f"{request.path}?{request.query}")
        if response.status == 403:
            return DENIED
        if response.status >= 300:
            raise ScriptError(f"{self.endpoint.name}: {request} by {key.access_key} returned {response}")
        if request.path:
            return ALLOWED
        # ListBuckets shows what the caller may use. If that is nothing, MinIO refuses it.
        return " and ".join(name for name in BUCKETS if f">{name}<" in response.body) or DENIED
