"""The three servers that the applications use, with or without TLS, and their access logs."""

import contextlib
import json
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from aws_clients import Credentials
from dulse_process import S3_PORT, new_master_keys
from isolation import add_host_names
from launcher import wait_until
from s3_deployment import Deployment
from s3_endpoints import Certificates, responds

START_LIMIT_S = 180
WEBSITE_PORT = 8334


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
    with Deployment(directory=directory) as deployment:
        hosts = ips = [server.ip for server in deployment.servers]
        files = None
        if tls:
            # pgBackRest matches only the DNS names of a certificate.
            hosts = [f"{server.name}.test" for server in deployment.servers]
            add_host_names(Path(os.environ["SCRATCH"]), dict(zip(hosts, ips, strict=True)))
            files = Certificates(directory / "certificates", hosts, ips)
            deployment.settings["DULSE_TLS_CA_FILE"] = str(files.ca)
        # Default encryption needs a master key.
        deployment.settings |= new_master_keys(directory / "master-keys")
        access_logs = [directory / f"{server.name}.access" for server in deployment.servers]
        for server, log in zip(deployment.servers, access_logs, strict=True):
            server.flags += [f"--s3-access-log={log}", f"--s3-website={WEBSITE_PORT}"]
            server.settings, server.tls = deployment.settings, files
            server.launch()
        endpoints = [f"{'https' if tls else 'http'}://{host}:{S3_PORT}" for host in hosts]
        for endpoint in endpoints:
            wait_until(f"{endpoint} is ready", partial(responds, f"{endpoint}/readyz", files), START_LIMIT_S)
        key = wait_until("the first key exists", lambda: deployment.admin.rows("s3", "key", "list"), START_LIMIT_S)[0]
        administrator = Credentials(key["access_key"], key["secret_key"])
        yield ApplicationCluster(directory, endpoints, administrator, files.ca if files else None, access_logs)


def _complete_lines(log: Path) -> list[bytes]:
    return log.read_bytes().split(b"\n")[:-1]
