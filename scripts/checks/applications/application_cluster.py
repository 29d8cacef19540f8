"""The three servers that the applications use, with or without TLS, and their access logs."""

import contextlib
import json
import os
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from aws_clients import Credentials
from isolation import add_host_names
from s3_deployment import S3_PORT, Deployment, wait_until
from s3_endpoints import Certificates

START_LIMIT_S = 180


@dataclass(frozen=True)
class ApplicationCluster:
    directory: Path
    endpoints: Sequence[str]
    administrator: Credentials
    ca_file: Path | None
    access_logs: Sequence[Path]

    def access_log_position(self) -> list[int]:
        return [len(_complete_lines(log)) for log in self.access_logs]

    def requests_since(self, position: Sequence[int]) -> list[dict[str, Any]]:
        logs = zip(self.access_logs, position, strict=True)
        return [json.loads(line) for log, start in logs for line in _complete_lines(log)[start:]]


@contextlib.contextmanager
def running_cluster(directory: Path, tls: bool) -> Iterator[ApplicationCluster]:
    directory.mkdir()
    with Deployment(os.environ["DULSE"], directory=directory) as deployment:
        hosts = ips = [server.ip for server in deployment.servers]
        ca_file, tls_flags = None, []
        if tls:
            # pgBackRest matches only the DNS names of a certificate.
            hosts = [f"{server.label}.test" for server in deployment.servers]
            add_host_names(Path(os.environ["SCRATCH"]), dict(zip(hosts, ips, strict=True)))
            files = Certificates(directory / "certificates", hosts, ips)
            ca_file = files.ca
            tls_flags = [f"--tls-cert-file={files.certificate}", f"--tls-key-file={files.key}"]
            tls_flags.append(f"--tls-ca-file={ca_file}")
        # Default encryption needs a master key.
        key_file = directory / "master-keys"
        add_key = [deployment.binary, "s3", "add-master-key", f"--key-file={key_file}"]
        subprocess.run(add_key, check=True, capture_output=True)
        access_logs = [directory / f"{server.label}.access" for server in deployment.servers]
        for server, log in zip(deployment.servers, access_logs, strict=True):
            server.run(deployment.binary, f"--s3-access-log={log}", f"--s3-key-file={key_file}", *tls_flags)
        endpoints = [f"{'https' if tls else 'http'}://{host}:{S3_PORT}" for host in hosts]
        for endpoint in endpoints:
            wait_until(f"{endpoint} is ready", partial(_is_ready, endpoint, ca_file), START_LIMIT_S)
        list_keys = partial(deployment.admin, "s3", "keys", "--json", f"--s3-key-file={key_file}", *tls_flags[-1:])
        key = json.loads(wait_until("the first key exists", list_keys, START_LIMIT_S).splitlines()[0])
        administrator = Credentials(key["access_key"], key["secret_key"])
        yield ApplicationCluster(directory, endpoints, administrator, ca_file, access_logs)


def _is_ready(endpoint: str, ca_file: Path | None) -> bool:
    https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca_file))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
    with opener.open(f"{endpoint}/readyz", timeout=10) as response:
        return bool(response.status == 200)


def _complete_lines(log: Path) -> list[bytes]:
    return log.read_bytes().split(b"\n")[:-1]
