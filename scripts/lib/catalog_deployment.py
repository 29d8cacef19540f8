"""One `dulse server` and standalone gateways on loopback ports, each of which can be restarted with another catalog."""

import json
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from process import ScriptError, ServerProcess
from s3_client import S3
from s3_deployment import wait_until
from s3_server import ACCESS_KEY, SECRET_KEY
from servers import free_port, get_json, say


def catalog_flags(url: str | None) -> list[str]:
    """None stands for the embedded catalog."""
    return [f"--catalog-url={url}"] if url else []


def environment() -> dict[str, str]:
    """This process's environment without dulse's settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("DULSE_")}


class Gateway(ServerProcess):
    """A process that serves S3."""

    def __init__(self, name: str, command: list[str], port: int) -> None:
        self.name = name
        self.command = [*command, "--ip=127.0.0.1", f"--s3-port={port}", f"--s3-access-key={ACCESS_KEY}"]
        self.log_path = Path(os.environ["SCRATCH"]) / f"{name}.log"
        self.s3 = S3(f"127.0.0.1:{port}", ACCESS_KEY, SECRET_KEY)
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, catalog_url: str | None) -> None:
        """Stops it first if it runs."""
        self.stop()
        env = environment() | {"DULSE_S3_SECRET_KEY": SECRET_KEY}
        with self.log_path.open("ab") as log:
            command = [*self.command, *catalog_flags(catalog_url)]
            self.process = subprocess.Popen(command, env=env, stdout=log, stderr=log)

    def wait_for_status(self, status: int) -> None:
        """Waits until ListBuckets returns `status`."""

        def probe() -> bool:
            if self.has_exited():
                return True
            found, _, body = self.s3.call("GET", "")
            if found != status:
                raise ScriptError(f"{found} {body[:400]!r}")
            return True

        wait_until(f"{self.name} returns {status}", probe, 120)
        if self.has_exited():
            raise ScriptError(f"{self.name} exited")

    def has_exited(self) -> bool:
        return self.process is None or self.process.poll() is not None


class CatalogDeployment:
    """The first gateway is the server. Leaving the context kills every process."""

    def __init__(self, standalone_gateways: int, flags: Sequence[str] = ()) -> None:
        self.binary = os.environ["DULSE"]
        ports: set[int] = set()
        while len(ports) < 3 + standalone_gateways:
            ports.add(free_port())
        master_port, volume_port, server_port, *gateway_ports = ports
        self.master = f"127.0.0.1:{master_port}"
        server = [self.binary, "server", f"--dir={os.environ['SCRATCH']}/server", *flags]
        server += [f"--master-port={master_port}", f"--volume-port={volume_port}"]
        standalone = [self.binary, "s3", f"--master={self.master}", *flags]
        self.gateways = [Gateway("server", server, server_port)]
        self.gateways += [Gateway(f"gateway-{n}", standalone, port) for n, port in enumerate(gateway_ports, 1)]
        self.clients = [gateway.s3 for gateway in self.gateways]
        self.catalog_url: str | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        for gateway in self.gateways:
            gateway.kill9()
            if kind and gateway.log_path.exists():
                say(f"== {gateway.name}\n{gateway.log_tail(20)}")

    def start(self, catalog_url: str | None) -> None:
        """Starts or restarts each process in turn, and waits until it serves S3."""
        self.catalog_url = catalog_url
        for gateway in self.gateways:
            gateway.start(catalog_url)
            gateway.wait_for_status(200)

    def admin(self, *words: str) -> str:
        """The output of an administrative command. Raises if it fails."""
        command = [self.binary, *words, f"--master={self.master}", *catalog_flags(self.catalog_url)]
        done = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=600, check=False)
        if done.returncode:
            raise ScriptError(f"dulse {' '.join(words)}: {done.stdout[-2000:]}{done.stderr}".strip())
        return done.stdout.strip()

    def usage(self) -> dict[str, dict[str, Any]]:
        """The counters of each bucket."""
        return {row["bucket"]: row for row in map(json.loads, self.admin("s3", "usage", "--json").splitlines())}

    def findings(self) -> set[str]:
        """The codes of the health findings."""
        return {finding["code"] for finding in get_json(self.master, "/cluster/health")["findings"]}
