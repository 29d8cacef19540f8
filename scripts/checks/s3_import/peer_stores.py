"""One SeaweedFS or one Garage, as the source of imports."""

import json
import os
import secrets
from pathlib import Path
from typing import ClassVar

from launcher import reserve_port, run, wait_until
from s3_endpoints import Endpoint
from s3_sample import call


class Peer(Endpoint):
    HAS_VERSIONS: ClassVar[bool]

    def __init__(self, directory: Path, program: str) -> None:
        super().__init__(directory, reserve_port(), None)
        directory.mkdir()
        self.program = program
        self.env = {"HOME": str(directory), "PATH": os.environ["PATH"]}
        self.options["cwd"] = directory

    def is_ready(self) -> object:
        return call(self.s3, "GET", "")


class SeaweedFs(Peer):
    HAS_VERSIONS = True

    def __init__(self, directory: Path, program: str) -> None:
        super().__init__(directory, program)
        credentials = [{"accessKey": self.key[0], "secretKey": self.key[1]}]
        identities = [{"name": "admin", "credentials": credentials, "actions": ["Admin"]}]
        config = directory / "s3.json"
        config.write_text(json.dumps({"identities": identities}))
        self.ports = {role: reserve_port() for role in ("master", "volume", "filer")} | {"s3": self.s3_port}
        flags = [f"-dir={directory}", f"-ip={self.ip}", f"-ip.bind={self.ip}", "-master.telemetry=false"]
        # Each bucket takes several volumes.
        flags += ["-volume.max=1000", "-master.volumeSizeLimitMB=64"]
        flags += ["-filer", "-s3", f"-s3.config={config}", "-s3.port.iceberg=0", "-s3.port.lance=0"]
        self.command = [program, "server", *flags, *(f"-{role}.port={port}" for role, port in self.ports.items())]

    def __exit__(self, kind: type[BaseException] | None, *details: object) -> None:
        super().__exit__(kind, *details)
        # It also listens on Unix sockets, which it names after its HTTP and gRPC ports.
        for port in self.ports.values():
            for number in (port, port + 10_000):
                for socket in Path("/tmp").glob(f"seaweedfs-*-{number}.sock"):
                    socket.unlink(missing_ok=True)


class Garage(Peer):
    HAS_VERSIONS = False

    def __init__(self, directory: Path, program: str) -> None:
        super().__init__(directory, program)
        # Garage imports keys only in this format.
        self.key = f"GK{secrets.token_hex(12)}", secrets.token_hex(32)
        rpc = f"{self.ip}:{reserve_port()}"
        self.config = directory / "garage.toml"
        self.config.touch(0o600)
        self.config.write_text(f"""
            metadata_dir = "{directory}/meta"
            data_dir = "{directory}/data"
            db_engine = "lmdb"
            replication_factor = 1
            rpc_bind_addr = "{rpc}"
            rpc_public_addr = "{rpc}"
            rpc_secret = "{secrets.token_hex(32)}"
            [s3_api]
            s3_region = "us-east-1"
            api_bind_addr = "{self.s3.address}"
        """)
        self.env["RUST_LOG"] = "warn"
        self.command = [program, f"--config={self.config}", "server"]

    def is_ready(self) -> object:
        return self._admin("status")

    def start(self) -> None:
        super().start()
        try:
            node = self._admin("node", "id", "--quiet").partition("@")[0]
            self._admin("layout", "assign", "--zone=zone", "--capacity=100G", node)
            self._admin("layout", "apply", "--version=1")
            self._admin("key", "import", "--yes", *self.key)
            self._admin("key", "allow", "--create-bucket", self.key[0])
            wait_until("Garage accepts its key", super().is_ready)
        except BaseException:
            self.kill9()
            raise

    def _admin(self, *words: str) -> str:
        return run(self.program, f"--config={self.config}", *words, env=self.env, limit_s=60)


PEERS: dict[str, type[Peer]] = {"seaweedfs": SeaweedFs, "garage": Garage}
