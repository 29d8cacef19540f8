"""One `dulse server` and standalone gateways on loopback ports, each of which can be restarted with another catalog."""

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from dulse_process import Admin, Dulse
from launcher import wait_until
from s3_client import S3
from servers import get_json

START_LIMIT_S = 120


class CatalogDeployment(contextlib.ExitStack):
    """The first gateway is the server. Leaving the context kills every process."""

    def __init__(
        self,
        standalone_gateways: int,
        flags: Sequence[str] = (),
        binary: str | None = None,
        directory: Path | None = None,
    ) -> None:
        super().__init__()
        self.directory, self._flags = directory or Path(os.environ["SCRATCH"]), flags
        self.server = self.push(Dulse(self.directory / "server", *flags))
        self.server.binary = binary or self.server.binary
        self.gateways = [self.server]
        self.catalog_url: str | None = None
        for _ in range(standalone_gateways):
            self.add_gateway()

    @property
    def clients(self) -> list[S3]:
        return [gateway.s3 for gateway in self.gateways]

    @property
    def admin(self) -> Admin:
        return self.server.admin

    def new_gateway(self, name: str) -> Dulse:
        """One without a catalog URL, which the caller runs."""
        gateway = Dulse(self.directory / name, f"--master={self.server.master}", *self._flags, role="s3")
        gateway.binary = self.server.binary
        return gateway

    def add_gateway(self) -> Dulse:
        """It has the server's catalog, and is not launched yet."""
        gateway = self.push(self.new_gateway(f"gateway-{len(self.gateways)}"))
        gateway.settings = dict(self.server.settings)
        self.gateways.append(gateway)
        return gateway

    def start(self, catalog_url: str | None) -> None:
        """Starts or restarts each process in turn, and waits until it serves S3. None is the embedded catalog."""
        self.catalog_url = catalog_url
        for gateway in self.gateways:
            gateway.stop()
            gateway.settings = {"DULSE_CATALOG_URL": catalog_url} if catalog_url else {}
            gateway.launch()
            gateway.wait_for_s3(200, START_LIMIT_S)

    def finalize_upgrade(self) -> None:
        wait_until("the upgrade is finalized", lambda: self.admin("cluster", "finalize-upgrade"))

    def usage(self) -> dict[str, dict[str, Any]]:
        """The counters of each bucket."""
        return {row["bucket"]: row for row in self.admin.rows("s3", "usage")}

    def findings(self) -> set[str]:
        """The codes of the health findings."""
        return {finding["code"] for finding in get_json(self.server.master, "/cluster/health")["findings"]}
