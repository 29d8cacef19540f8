"""SeaweedFS as a process, for the checks that compare it with dulse."""

import json
from collections.abc import Iterable
from pathlib import Path

from dulse_process import FidServer
from launcher import reserve_port
from programs import find_program
from s3_endpoints import Endpoint
from servers import can_assign


class Weed(Endpoint):
    """`weed server`, or with `master`, a further volume server of that master."""

    def __init__(self, directory: Path, *flags: str, master: str | None = None) -> None:
        super().__init__(directory, reserve_port(), None)
        directory.mkdir(parents=True, exist_ok=True)
        self.binary, self.master_port, self.volume_port = find_program("seaweedfs"), reserve_port(), reserve_port()
        self.master, self.volume = master or f"{self.ip}:{self.master_port}", f"{self.ip}:{self.volume_port}"
        volume = [f"port={self.volume_port}", "max=1000", "preStopSeconds=0"]
        if master:
            role = ["volume", f"-mserver={master}", *(f"-{flag}" for flag in volume)]
        else:
            role = ["server", f"-master.port={self.master_port}", "-master.telemetry=false"]
            role += [f"-volume.{flag}" for flag in volume]
        self.command = [self.binary, *role, f"-dir={directory}", f"-ip={self.ip}", f"-ip.bind={self.ip}", *flags]

    def serve_s3(self, other_keys: Iterable[tuple[str, str]]) -> None:
        """Call before it is launched. Its own key and the others may do everything."""
        actions = ["Admin", "Read", "Write", "List", "Tagging"]
        identities = [
            {"name": access, "credentials": [{"accessKey": access, "secretKey": secret}], "actions": actions}
            for access, secret in (self.key, *other_keys)
        ]
        config = Path(f"{self.directory}.s3.json")
        config.write_text(json.dumps({"identities": identities}))
        self.command = [*self.command, "-filer", "-s3", f"-s3.port={self.s3_port}", f"-s3.config={config}"]

    def is_ready(self) -> object:
        return can_assign(self.master)


def fid_server(kind: str, directory: Path, *flags: str) -> FidServer | Weed:
    """`kind` is dulse or weed."""
    return Weed(directory, *flags) if kind == "weed" else FidServer(directory, *flags)
