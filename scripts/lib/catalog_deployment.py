"""One `dulse server` and standalone gateways on loopback ports, each of which can be restarted with another catalog."""

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from dulse_process import Admin, Dulse
from servers import get_json

START_LIMIT_S = 120


class CatalogDeployment(contextlib.ExitStack):
    """The first gateway is the server. Leaving the context kills every process."""

    def __init__(self, standalone_gateways: int, flags: Sequence[str] = ()) -> None:
        super().__init__()
        scratch = Path(os.environ["SCRATCH"])
        self.server = self.push(Dulse(scratch / "server", *flags))
        self.gateways = [self.server]
        for number in range(1, standalone_gateways + 1):
            gateway = Dulse(scratch / f"gateway-{number}", f"--master={self.server.master}", *flags, role="s3")
            self.gateways.append(self.push(gateway))
        self.clients = [gateway.s3 for gateway in self.gateways]
        self.catalog_url: str | None = None

    @property
    def admin(self) -> Admin:
        return self.server.admin

    def start(self, catalog_url: str | None) -> None:
        """Starts or restarts each process in turn, and waits until it serves S3. None is the embedded catalog."""
        self.catalog_url = catalog_url
        for gateway in self.gateways:
            gateway.stop()
            gateway.settings = {"DULSE_CATALOG_URL": catalog_url} if catalog_url else {}
            gateway.launch()
            gateway.wait_for_s3(200, START_LIMIT_S)

    def usage(self) -> dict[str, dict[str, Any]]:
        """The counters of each bucket."""
        return {row["bucket"]: row for row in self.admin.rows("s3", "usage")}

    def findings(self) -> set[str]:
        """The codes of the health findings."""
        return {finding["code"] for finding in get_json(self.server.master, "/cluster/health")["findings"]}
