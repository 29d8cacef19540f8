"""Processes that serve S3 with known keys, and their certificates."""

import base64
import hashlib
import os
import ssl
import urllib.request
from collections.abc import Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any

from launcher import Process, reserve_port, run
from s3_client import S3

ACCESS_KEY, SECRET_KEY = "script-access-key", "script-secret-key"


class Certificates:
    """A CA, and a server certificate for localhost, 127.0.0.1, `host_names` and `ips`."""

    def __init__(self, directory: Path, host_names: Sequence[str] = (), ips: Sequence[str] = ()) -> None:
        directory.mkdir()
        self.directory = directory
        # MinIO requires the last two names.
        self.ca, self.certificate, self.key = (directory / name for name in ("ca.pem", "public.crt", "private.key"))
        names = "".join(f",DNS:{name}" for name in ("localhost", *host_names))
        names += "".join(f",IP:{ip}" for ip in ips)
        request = "openssl req -x509 -days 2 -nodes -newkey ec -pkeyopt ec_paramgen_curve:prime256v1"
        for arguments in (
            "-subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=critical,keyCertSign",
            "-subj /CN=server -keyout private.key -out public.crt -CA ca.pem -CAkey ca.key"
            f" -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1{names}",
        ):
            run(*f"{request} {arguments}".split(), cwd=directory)
        self.flags = [f"--tls-cert-file={self.certificate}", f"--tls-key-file={self.key}", f"--tls-ca-file={self.ca}"]

    def browser_flag(self) -> str:
        """Makes Chromium trust this server certificate, and no other."""
        public_key = run("openssl", "pkey", "-pubout", "-in", self.key)
        digest = hashlib.sha256(base64.b64decode("".join(public_key.splitlines()[1:-1]))).digest()
        return f"--ignore-certificate-errors-spki-list={base64.b64encode(digest).decode()}"


def responds(url: str, tls: Certificates | None = None) -> bool:
    """True, unless the GET raises an OSError."""
    https = [urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=tls.ca))] if tls else []
    with urllib.request.build_opener(urllib.request.ProxyHandler({}), *https).open(url, timeout=10):
        return True


class Endpoint(Process):
    def __init__(self, directory: Path, s3_port: int, tls: Certificates | None) -> None:
        super().__init__(Path(f"{directory}.log"))
        self.directory, self.ip, self.s3_port, self.tls = directory, "127.0.0.1", s3_port, tls
        self.key = ACCESS_KEY, SECRET_KEY

    @property
    def url(self) -> str:
        return f"{'https' if self.tls else 'http'}://{self.ip}:{self.s3_port}"

    @property
    def s3(self) -> S3:
        context = ssl.create_default_context(cafile=self.tls.ca) if self.tls else None
        return S3(f"{self.ip}:{self.s3_port}", *self.key, context)

    @cached_property
    def boto(self) -> Any:
        # Not every check installs boto3.
        from aws_clients import Credentials, client

        return client("s3", self.s3.address, Credentials(*self.key), self.tls.ca if self.tls else None)

    def key_flags(self, prefix: str = "") -> list[str]:
        """Its key, for a dulse command that connects to it."""
        file = Path(f"{self.directory}.secret-key")
        file.touch(0o600)
        file.write_text(self.key[1])
        return [f"--{prefix}access-key={self.key[0]}", f"--{prefix}secret-key-file={file}"]

    def is_ready(self) -> object:
        return responds(f"{self.url}/readyz", self.tls)

    def wait_for_s3(self, status: int = 200, limit_s: float = 60) -> None:
        self.wait_until(f"ListBuckets returns {status}", lambda: self.s3.call("GET", "")[0] == status, limit_s)


class Minio(Endpoint):
    def __init__(
        self,
        directory: Path,
        program: str,
        tls: Certificates | None = None,
        settings: Mapping[str, str] = {},
        drives: Sequence[Path] = (),
    ) -> None:
        super().__init__(directory, reserve_port(), tls)
        directory.mkdir()
        flags = [f"--address={self.s3.address}", f"--certs-dir={tls.directory if tls else directory}"]
        self.drives = drives or [directory / "data"]
        self.command = [program, "server", *flags, *self.drives]
        self.env = {"HOME": str(directory), "PATH": os.environ["PATH"], "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
        self.env |= {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, **settings}

    def is_ready(self) -> object:
        return responds(f"{self.url}/minio/health/cluster", self.tls)


def nginx(directory: Path, upstream_port: int, tls: Certificates) -> Endpoint:
    """Terminates TLS in front of a plain HTTP gateway. The `server` block is the manual's recipe."""
    directory.mkdir()
    proxy = Endpoint(directory, reserve_port(), tls)
    temporary = " ".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(f"""
        daemon off; master_process off; user root; pid nginx.pid; error_log stderr;
        events {{}}
        http {{
            access_log off; {temporary}
            server {{
                listen {proxy.s3.address} ssl;
                ssl_certificate {tls.certificate};
                ssl_certificate_key {tls.key};
                client_max_body_size 0;
                ignore_invalid_headers off;
                location / {{
                    proxy_pass http://127.0.0.1:{upstream_port};
                    proxy_http_version 1.1;
                    proxy_set_header Host $http_host;
                    proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
                    proxy_set_header X-Forwarded-Proto $scheme;
                    proxy_request_buffering off;
                    proxy_buffering off;
                    proxy_buffer_size 16k;
                    proxy_buffers 4 16k;
                }}
            }}
        }}
    """)
    proxy.command = ["nginx", "-e", "stderr", "-p", directory, "-c", "nginx.conf"]
    return proxy
