"""The processes of a history, and what boto3 reads from them."""

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple, Self

from botocore.exceptions import BotoCoreError, ClientError

from aws_clients import Credentials, client
from process import ScriptError
from s3_server import ACCESS_KEY, SECRET_KEY, s3_server
from servers import free_port

LIMIT_S = 60


class Violation(Exception):
    def __init__(self, kind: str, detail: str) -> None:
        super().__init__(detail)
        self.kind = kind


class Journal:
    def __init__(self) -> None:
        self.lines: list[str] = []
        self.claims = 0

    def note(self, text: str) -> None:
        self.lines.append(f"  {text}")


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
    deadline = time.monotonic() + LIMIT_S
    while time.monotonic() < deadline:
        try:
            if probe():
                return True
        except (BotoCoreError, ClientError, OSError):
            pass
        time.sleep(0.1)
    return False


class Process:
    def __init__(self, directory: Path, command: list[str], env: dict[str, str]) -> None:
        self.name, self.directory, self.command, self.env = directory.name, directory, command, env
        self.process: subprocess.Popen[bytes] | None = None
        directory.mkdir(exist_ok=True)

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        if self.process:
            return
        log = self.directory / "log"
        with log.open("wb") as file:
            process = self.process = subprocess.Popen(self.command, env=self.env, stdout=file, stderr=file)
        if not within_limit(lambda: process.poll() is not None or self.is_ready()) or process.poll() is not None:
            raise ScriptError(f"{self.name} does not start:\n{log.read_text()[-2000:]}")

    def is_ready(self) -> bool:
        return "\nready" in (self.directory / "log").read_text()

    def stop(self, *, is_orderly: bool = False) -> None:
        process, self.process = self.process, None
        if process:
            (process.terminate if is_orderly else process.kill)()
            process.wait()


class Store(Process):
    def __init__(self, directory: Path, command: list[str], env: dict[str, str], port: int) -> None:
        super().__init__(directory, command, env)
        self.url = f"http://127.0.0.1:{port}"
        self.s3: Any = client("s3", f"127.0.0.1:{port}", Credentials(ACCESS_KEY, SECRET_KEY))

    def is_ready(self) -> bool:
        return bool(self.s3.list_buckets())

    def find(self, bucket: str, key: str, **version: str) -> Any:
        """The response to a GET, or None if there is no such version."""
        try:
            response = self.s3.get_object(Bucket=bucket, Key=key, **version)
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != 404:
                raise
            return None
        return response | {"Body": response["Body"].read()}

    def read(self, bucket: str, key: str) -> Reading | None:
        if (found := self.find(bucket, key)) is None:
            return None
        tags = self.s3.get_object_tagging(Bucket=bucket, Key=key)["TagSet"]
        return Reading(found["Body"], found["Metadata"], tags, found.get("ObjectLockLegalHoldStatus") == "ON")


class Minio(Store):
    def __init__(self, directory: Path, program: str) -> None:
        port = free_port()
        env = {"HOME": str(directory), "PATH": os.environ["PATH"], "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
        env |= {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}
        super().__init__(directory, [program, "server", f"--address=127.0.0.1:{port}", f"{directory}/data"], env, port)


class Dulse(Store):
    """`dulse server` on the directory `data`."""

    def __init__(self, directory: Path, *flags: str) -> None:
        server, _ = s3_server("dulse", str(directory), flags)
        super().__init__(directory, server.command, server.env, server.s3_port)
        self.data, self.secret = directory / "data", directory / "secret"
        self.master: str = server.master
        self.volume_port: int = server.volume_port

    def is_ready(self) -> bool:
        return Process.is_ready(self) and super().is_ready()

    def run(self, *words: str | Path) -> Outcome:
        command = [self.command[0], *map(str, words), f"--master={self.master}"]
        done = subprocess.run(command, env=self.env, capture_output=True, text=True, check=False, timeout=4 * LIMIT_S)
        return Outcome(done.returncode, done.stdout, done.stdout + done.stderr)

    def admin(self, *words: str | Path) -> str:
        outcome = self.run(*words)
        if outcome.code:
            raise ScriptError(f"dulse {' '.join(map(str, words))}: {outcome.output}")
        return outcome.stdout

    def await_health(self) -> None:
        self.admin("cluster", "wait", "--healthy", f"--timeout={LIMIT_S}s")

    def volume_server(self, directory: Path) -> Process:
        flags = [f"--dir={directory}/data", f"--port={free_port()}", f"--master={self.master}"]
        return Process(directory, [self.command[0], "volume", *flags], self.env)
