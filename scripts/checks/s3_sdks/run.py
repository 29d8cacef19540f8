"""Runs four AWS SDKs, minio-py and mc with default settings over HTTP, over TLS and behind nginx.

    scripts/check s3-sdks [--client javascript|go|java|boto3|minio-py|mc]... [--transport http|tls|nginx]...

Each client gets an endpoint on localhost, a bucket and a key prefix. It creates the bucket, uploads the files `empty`,
`small` and `large` with metadata, uploads `stream` (40 MiB) without telling its length, and reads all four back. Then
it prints a presigned PUT for `presigned` and a presigned GET for `small`. The check uses both URLs, and reads every
object again in path style, to see that it is in the right bucket.

Needs Node.js, Go, a JDK, Maven, nginx, curl, openssl, iproute2, and root or user namespaces. MC names MinIO's client;
by default it is installed with micromamba.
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

from dulse_process import Dulse
from entry import run_check
from isolation import isolate
from launcher import attempt
from process import ScriptError
from programs import find_program
from s3_client import S3
from s3_endpoints import Certificates, nginx
from s3_server import ACCESS_KEY, SECRET_KEY
from sdk_clients import BUILD_COMMANDS, build_client, client_environment

HERE = Path(__file__).resolve().parent
CLIENTS = ("javascript", "go", "java", "boto3", "minio-py", "mc")
TRANSPORTS = ("http", "tls", "nginx")
SIZES = {"empty": 0, "small": 1000, "large": 40 << 20, "stream": 40 << 20, "presigned": 100_000}
# A proxy that normalizes paths breaks the signatures of such keys.
PREFIX = "photos/é a+b="
METADATA_HEADER, METADATA_VALUE = "x-amz-meta-color", "deep blue"
CLIENT_LIMIT_S = 300


def install(client: str, cache: Path, tls: Certificates) -> list[str]:
    """Builds a client unless the cache has it, and returns its command."""
    if client == "mc":
        os.environ["PATH"] = f"{Path(find_program('mc')).parent}:{os.environ['PATH']}"
    if client not in BUILD_COMMANDS:
        return [sys.executable, str(HERE / "python_clients.py"), client]
    program, *arguments = build_client(client, list((HERE / client).iterdir()), cache / client)
    return [program, *(java_trust(tls) if client == "java" else []), *arguments]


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


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--client", action="append", choices=CLIENTS)
    parser.add_argument("--transport", action="append", choices=TRANSPORTS)
    options = parser.parse_args()
    scratch, cache = Path(os.environ["SCRATCH"]), Path(os.environ["CHECK_CACHE"])
    host_names = [f"sdk-{client}.localhost" for client in CLIENTS]
    tls = Certificates(scratch / "certificates", host_names)
    commands = {client: install(client, cache, tls) for client in dict.fromkeys(options.client or CLIENTS)}
    for name, size in SIZES.items():
        (scratch / name).write_bytes(os.urandom(size))
    isolate(scratch, host_names)
    failed = False
    for transport in dict.fromkeys(options.transport or TRANSPORTS):
        with contextlib.ExitStack() as servers:
            endpoint = serve(transport, scratch, tls, servers)
            for client, command in commands.items():
                try:
                    outcome = "ok, " + Trial(command, endpoint, f"sdk-{client}", scratch, tls).run()
                except (ScriptError, OSError, http.client.HTTPException, subprocess.TimeoutExpired) as error:
                    outcome, failed = f"FAILED: {error}", True
                print(f"{transport:6}{client:11}{outcome}", flush=True)
    sys.exit(int(failed))


if __name__ == "__main__":
    run_check(main)
