"""Runs four AWS SDKs, minio-py and mc with default settings over HTTP, over TLS and behind nginx.

Each client gets an endpoint on localhost, a bucket and a key prefix. It creates the bucket, uploads the files `empty`,
`small` and `large` with metadata, uploads `stream` (40 MiB) without telling its length, and reads all four back. Then
it prints a presigned PUT for `presigned` and a presigned GET for `small`. The check uses both URLs, and reads every
object again in path style, to see that it is in the right bucket.
"""

import argparse
import contextlib
import http.client
import os
import ssl
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from job import Job, chosen
from tool_installation import install_tools

from dulse_process import Dulse
from isolation import add_host_names
from launcher import attempt
from process import ScriptError
from s3_client import S3
from s3_endpoints import ACCESS_KEY, SECRET_KEY, Certificates, nginx
from sdk_clients import BUILD_COMMANDS, build_client, client_environment

SOURCES = Path(__file__).resolve().with_name("sdks")
CLIENTS = ("javascript", "go", "java", "boto3", "minio-py", "mc")
TRANSPORTS = ("http", "tls", "nginx")
SIZES = {"empty": 0, "small": 1000, "large": 40 << 20, "stream": 40 << 20, "presigned": 100_000}
# A proxy that normalizes paths breaks the signatures of such keys.
PREFIX = "photos/é a+b="
METADATA_HEADER, METADATA_VALUE = "x-amz-meta-color", "deep blue"
CLIENT_LIMIT_S = 300


def build(client: str) -> list[str]:
    """Builds a client unless the cache has it, and returns its command."""
    if client not in BUILD_COMMANDS:
        return [sys.executable, str(SOURCES / "python_clients.py"), client]
    return build_client(client, list((SOURCES / client).iterdir()), Path(os.environ["CHECK_CACHE"], f"sdk-{client}"))


def java_trust(tls: Certificates) -> list[str]:
    command = "keytool -importcert -noprompt -file ca.pem -keystore trust.p12 -storepass public"
    subprocess.run(command.split(), cwd=tls.directory, check=True, capture_output=True)
    return [f"-Djavax.net.ssl.trustStore={tls.directory}/trust.p12", "-Djavax.net.ssl.trustStorePassword=public"]


@dataclass(frozen=True)
class Trial:
    """One client at one endpoint."""

    command: list[str]
    endpoint: str
    bucket: str
    files: Path
    tls: Certificates

    def run(self) -> str:
        """Returns the addressing style that the client chose."""
        urls = self.run_client()
        if "PUT" in urls:
            # Some SDKs put the metadata in the query; others sign a header that the uploader must send.
            signed = parse_qs(urlsplit(urls["PUT"]).query).get("X-Amz-SignedHeaders", [""])[0]
            headers = {METADATA_HEADER: METADATA_VALUE} if METADATA_HEADER in signed else {}
            self.request("PUT", urls["PUT"], (self.files / "presigned").read_bytes(), headers)
        self.verify("small", urls["GET"])
        signer = S3(urlsplit(self.endpoint).netloc, ACCESS_KEY, SECRET_KEY)
        for name in SIZES:
            (target,) = signer.links("GET", [f"{self.bucket}/{PREFIX}{name}"])
            self.verify(name, f"{self.endpoint}/{target}")
        return "path style" if urls["GET"].startswith(self.endpoint) else "virtual-hosted style"

    def run_client(self) -> dict[str, str]:
        env = client_environment(self.files)
        for name in ("AWS_CA_BUNDLE", "CURL_CA_BUNDLE", "NODE_EXTRA_CA_CERTS", "SSL_CERT_FILE"):
            env[name] = str(self.tls.ca)
        done = attempt(
            *self.command, self.endpoint, self.bucket, PREFIX, cwd=self.files, env=env, limit_s=CLIENT_LIMIT_S
        )
        if done.returncode:
            raise ScriptError("\n".join(line for line in done.stderr.splitlines() if line[:1].strip())[-2000:])
        return dict(line.split(" ", 1) for line in done.stdout.splitlines())

    def verify(self, name: str, url: str) -> None:
        content, metadata = self.request("GET", url, None, {})
        if content != (self.files / name).read_bytes():
            raise ScriptError(f"{name}: wrong content")
        if metadata != METADATA_VALUE:
            raise ScriptError(f"{name}: wrong metadata {metadata!r}")

    def request(self, method: str, url: str, body: bytes | None, headers: dict[str, str]) -> tuple[bytes, str | None]:
        parts = urlsplit(url)
        connection = http.client.HTTPConnection(parts.netloc, timeout=60)
        if parts.scheme == "https":
            context = ssl.create_default_context(cafile=self.tls.ca)
            connection = http.client.HTTPSConnection(parts.netloc, timeout=60, context=context)
        with contextlib.closing(connection):
            connection.request(method, f"{parts.path}?{parts.query}", body, headers)
            response = connection.getresponse()
            if response.status != 200:
                raise ScriptError(f"{method} {url}: {response.status} {response.read()!r}")
            return response.read(), response.getheader(METADATA_HEADER)


def serve(transport: str, scratch: Path, tls: Certificates, servers: contextlib.ExitStack) -> str:
    port = servers.enter_context(Dulse(scratch / transport, tls=tls if transport == "tls" else None)).s3_port
    if transport == "nginx":
        port = servers.enter_context(nginx(scratch / "proxy", port, tls)).s3_port
    return f"{'http' if transport == 'http' else 'https'}://localhost:{port}"


def prepare(options: argparse.Namespace) -> None:
    clients = chosen(options.client, CLIENTS)
    install_tools(clients)
    for client in clients:
        build(client)


def run(job: Job) -> None:
    host_names = [f"sdk-{client}.localhost" for client in CLIENTS]
    add_host_names(Path(os.environ["SCRATCH"]), dict.fromkeys(host_names, "127.0.0.1"))
    tls = Certificates(job.directory / "certificates", host_names)
    commands = {client: build(client) for client in chosen(job.options.client, CLIENTS)}
    if java := commands.get("java"):
        java[1:1] = java_trust(tls)
    for name, size in SIZES.items():
        (job.directory / name).write_bytes(job.content(size))
    for transport in chosen(job.options.transport, TRANSPORTS):
        with contextlib.ExitStack() as servers:
            endpoint = serve(transport, job.directory, tls, servers)
            for client, command in commands.items():
                with job.part(f"{client} over {transport}"):
                    style = Trial(command, endpoint, f"sdk-{client}", job.directory, tls).run()
                    job.expect.met += 1
                    print(f"  {transport:6}{client:11}{style}", flush=True)
