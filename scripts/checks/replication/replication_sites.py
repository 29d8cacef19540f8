"""The S3 stores of the replication check, each a process that can be killed and started again."""

import base64
import os
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from process import ScriptError
from s3_deployment import wait_until
from s3_endpoints import Certificates
from s3_server import ACCESS_KEY, SECRET_KEY, s3_server
from servers import free_port

S3_ERRORS = (BotoCoreError, ClientError)


class Site:
    def __init__(self, directory: Path, command: list[str], env: Mapping[str, str], port: int, ca: Path | None) -> None:
        self.name, self.directory, self.command, self.env = directory.name, directory, command, env
        self.url = f"{'https' if ca else 'http'}://127.0.0.1:{port}"
        self.process: subprocess.Popen[bytes] | None = None
        self.s3: Any = boto3.client(
            "s3",
            endpoint_url=self.url,
            region_name="us-east-1",
            aws_access_key_id=ACCESS_KEY,
            aws_secret_access_key=SECRET_KEY,
            verify=str(ca) if ca else None,
            config=Config(retries={"total_max_attempts": 1}, proxies={}),
        )

    def __enter__(self) -> None:
        try:
            self.start()
        except BaseException:
            self.kill9()
            raise

    def __exit__(self, *_: object) -> None:
        self.kill9()

    def start(self) -> None:
        with (self.directory / "server.log").open("ab") as log:
            self.process = subprocess.Popen(self.command, env=self.env, stdout=log, stderr=log)
        self.repeat("list_buckets")

    def repeat(self, operation: str, **parameters: object) -> None:
        """Until it succeeds."""

        def attempt() -> Any:
            try:
                return getattr(self.s3, operation)(**parameters)
            except S3_ERRORS as error:
                raise ScriptError(str(error)) from error

        wait_until(f"{operation} on {self.name}", attempt)

    def kill9(self) -> None:
        process, self.process = self.process, None
        if process:
            process.kill()
            if process.wait() != -signal.SIGKILL:
                log = (self.directory / "server.log").read_text()[-4000:]
                raise ScriptError(f"{self.name} had exited with {process.returncode}:\n{log}")


class Dulse(Site):
    """With a master key of its own."""

    def __init__(self, directory: Path, tls: Certificates | None = None) -> None:
        directory.mkdir()
        add_key = [os.environ["DULSE"], "s3", "add-master-key", f"--key-file={directory}/keys"]
        subprocess.run(add_key, check=True, capture_output=True)
        self.key_flag = f"--s3-key-file={directory}/keys"
        flags = [self.key_flag]
        if tls:
            flags += [f"--tls-cert-file={tls.certificate}", f"--tls-key-file={tls.key}", f"--tls-ca-file={tls.ca}"]
        server, _ = s3_server("dulse", str(directory), flags)
        self.master = server.master
        super().__init__(directory, server.command, server.env, server.s3_port, tls.ca if tls else None)

    def admin(self, *words: str) -> str:
        command = [self.command[0], "s3", *words, f"--master={self.master}"]
        result = subprocess.run(command, env=self.env, capture_output=True, text=True, check=False, timeout=120)
        if result.returncode:
            raise ScriptError(f"dulse s3 {' '.join(words[:3])}: {result.stdout[-2000:]}{result.stderr}")
        return result.stdout


class Minio(Site):
    def __init__(self, directory: Path, program: str, tls: Certificates) -> None:
        directory.mkdir()
        port = free_port()
        flags = [f"--address=127.0.0.1:{port}", f"--certs-dir={tls.directory}"]
        env = {
            "HOME": str(directory),
            "PATH": os.environ["PATH"],
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            "MINIO_ROOT_USER": ACCESS_KEY,
            "MINIO_ROOT_PASSWORD": SECRET_KEY,
            "MINIO_KMS_SECRET_KEY": "key:" + base64.b64encode(os.urandom(32)).decode(),
        }
        super().__init__(directory, [program, "server", *flags, str(directory / "data")], env, port, tls.ca)
