"""S3 endpoints on loopback, each running for the length of a `with` block that is given its port."""

import contextlib
import http.client
import os
import ssl
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from process import ScriptError
from s3_deployment import wait_until
from s3_server import ACCESS_KEY, SECRET_KEY, s3_server
from servers import free_port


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
            subprocess.run(f"{request} {arguments}".split(), cwd=directory, check=True, capture_output=True)


@contextlib.contextmanager
def dulse(directory: Path, tls: Certificates | None = None, extra_flags: Sequence[str] = ()) -> Iterator[int]:
    flags = (
        [f"--tls-cert-file={tls.certificate}", f"--tls-key-file={tls.key}", f"--tls-ca-file={tls.ca}"] if tls else []
    )
    server, _ = s3_server("dulse", str(directory), [*flags, *extra_flags])
    with _running(server.command, server.env, directory, _Probe(server.s3_port, "/readyz", tls)):
        yield server.s3_port


@contextlib.contextmanager
def minio(
    directory: Path, program: str, tls: Certificates | None = None, settings: Mapping[str, str] = {}
) -> Iterator[int]:
    directory.mkdir()
    port = free_port()
    command = [program, "server", f"--address=127.0.0.1:{port}", f"--certs-dir={tls.directory if tls else directory}"]
    env = {
        "HOME": str(directory),
        "PATH": os.environ["PATH"],
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
        "MINIO_ROOT_USER": ACCESS_KEY,
        "MINIO_ROOT_PASSWORD": SECRET_KEY,
        **settings,
    }
    with _running([*command, str(directory / "data")], env, directory, _Probe(port, "/minio/health/cluster", tls)):
        yield port


@contextlib.contextmanager
def nginx(directory: Path, upstream_port: int, tls: Certificates) -> Iterator[int]:
    """Terminates TLS in front of a plain HTTP gateway. The `server` block is the manual's recipe."""
    directory.mkdir()
    port = free_port()
    temporary = " ".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(f"""
        daemon off; master_process off; user root; pid nginx.pid; error_log stderr;
        events {{}}
        http {{
            access_log off; {temporary}
            server {{
                listen 127.0.0.1:{port} ssl;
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
    command = ["nginx", "-e", "stderr", "-p", str(directory), "-c", "nginx.conf"]
    with _running(command, os.environ, directory, _Probe(port, "/readyz", tls)):
        yield port


class _Probe:
    def __init__(self, port: int, path: str, tls: Certificates | None) -> None:
        self.path = path
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
        if tls:
            context = ssl.create_default_context(cafile=tls.ca)
            self.connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=10, context=context)

    def succeeds(self) -> bool:
        with contextlib.closing(self.connection), contextlib.suppress(OSError, http.client.HTTPException):
            self.connection.request("GET", self.path)
            return self.connection.getresponse().status == 200
        return False


@contextlib.contextmanager
def _running(command: list[str], env: Mapping[str, str], directory: Path, probe: _Probe) -> Iterator[None]:
    log = directory / "server.log"
    with log.open("wb") as output, subprocess.Popen(command, env=env, stdout=output, stderr=output) as process:

        def require_running() -> None:
            if process.poll() is not None:
                raise ScriptError(f"{command[0]} exited with {process.returncode}:\n{log.read_text()[-4000:]}")

        try:
            wait_until(f"{command[0]} is ready", lambda: process.poll() is not None or probe.succeeds())
            require_running()
            yield
            require_running()
        finally:
            process.kill()
