"""One SeaweedFS, Garage or Ceph, as the source of imports."""

import json
import os
import secrets
import shutil
import uuid
from contextlib import ExitStack
from pathlib import Path
from typing import ClassVar
from urllib.request import urlopen

from launcher import Process, reserve_port, run, wait_until
from process import ScriptError
from programs import find_program
from s3_endpoints import Endpoint
from s3_sample import call


class Peer(Endpoint):
    HAS_VERSIONS: ClassVar[bool]
    # Whether its listing of versions skips keys at the end of a page.
    SKIPS_VERSIONS: ClassVar[bool] = False
    # A part of the warning that every import from it gives.
    USUAL_WARNING: ClassVar[str | None] = None
    # Whether a HEAD of a part tells its size. If not, the copy has other parts, and so another ETag.
    TELLS_PARTS: ClassVar[bool] = True
    # Whether it serves an older version, instead of a delete marker, once the newest version is deleted.
    SKIPS_MARKERS: ClassVar[bool] = False
    # The end of each key, for a store in which no key can also be a directory.
    KEY_SUFFIX: ClassVar[str] = ""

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
    SKIPS_VERSIONS = True
    USUAL_WARNING = "a directory named .uploads"
    UNUSED_PORTS: ClassVar[tuple[str, ...]] = ("iceberg", "lance")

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
        flags += ["-filer", "-s3", f"-s3.config={config}", *(f"-s3.port.{name}=0" for name in self.UNUSED_PORTS)]
        self.command = [program, "server", *flags, *(f"-{role}.port={port}" for role, port in self.ports.items())]

    def __exit__(self, kind: type[BaseException] | None, *details: object) -> None:
        super().__exit__(kind, *details)
        # It also listens on Unix sockets, which it names after its HTTP and gRPC ports.
        for port in self.ports.values():
            for number in (port, port + 10_000):
                for socket in Path("/tmp").glob(f"seaweedfs-*-{number}.sock"):
                    socket.unlink(missing_ok=True)


class OldSeaweedFs(SeaweedFs):
    UNUSED_PORTS = ("iceberg",)
    TELLS_PARTS = False
    SKIPS_MARKERS = True
    KEY_SUFFIX = ".txt"

    def is_ready(self) -> object:
        # Its S3 port opens before its volume server has joined.
        assign = f"http://{self.ip}:{self.ports['master']}/dir/assign"
        with urlopen(assign, timeout=10) as response:
            return "fid" in json.load(response) and super().is_ready()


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


class Ceph(Peer):
    """A gateway, with a monitor and an OSD that keeps its data in memory."""

    HAS_VERSIONS = True
    TELLS_PARTS = False

    def __init__(self, directory: Path, program: str) -> None:
        super().__init__(directory, program)
        self.fsid, self.monitor = str(uuid.uuid4()), f"[v2:{self.ip}:{reserve_port()}]"
        self.env["CEPH_CONF"] = str(directory / "ceph.conf")
        config = f"""[global]
            fsid = {self.fsid}
            mon_host = {self.monitor}
            public_addr = {self.ip}
            auth_cluster_required = none
            auth_service_required = none
            auth_client_required = none
            ms_mon_client_mode = crc
            run_dir = {directory}
            admin_socket = ""
            log_file = {directory}/$name.log
            mon_cluster_log_file = {directory}/cluster.log
            mon_data = {directory}/mon
            osd_data = {directory}/osd
            osd_objectstore = memstore
            memstore_device_bytes = 4G
            osd_pool_default_size = 1
            osd_pool_default_pg_num = 1
            osd_crush_chooseleaf_type = 0
            rgw_data = {directory}
            rgw_frontends = beast endpoint={self.s3.address}
        """
        Path(self.env["CEPH_CONF"]).write_text("".join(f"{line.strip()}\n" for line in config.splitlines()))
        self.command = [program, "-f"]
        self.daemons = ExitStack()

    def start(self) -> None:
        try:
            self._start_storage()
            keys = [f"--access-key={self.key[0]}", f"--secret-key={self.key[1]}"]
            self._run("radosgw-admin", "user", "create", "--uid=admin", "--display-name=admin", *keys)
            super().start()
        except BaseException:
            self.daemons.close()
            raise

    def __exit__(self, kind: type[BaseException] | None, *details: object) -> None:
        with self.daemons:
            super().__exit__(kind, *details)

    def _start_storage(self) -> None:
        monmap, osd = str(self.directory / "monmap"), str(uuid.uuid4())
        self._run("monmaptool", "--create", "--addv", "a", self.monitor, "--fsid", self.fsid, monmap)
        self._run("ceph-mon", "--mkfs", "-i", "a", "--monmap", monmap)
        self._spawn("ceph-mon", "a")
        self._run("ceph", "osd", "new", osd)
        (self.directory / "osd").mkdir()
        self._run("ceph-osd", "--mkfs", "-i", "0", "--osd-uuid", osd)
        self._spawn("ceph-osd", "0")

    def _spawn(self, program: str, name: str) -> None:
        daemon = Process(self.directory / f"{program}.out", [program, "-f", "-i", name], self.env)
        daemon.launch()
        self.daemons.callback(daemon.kill9)

    def _run(self, *command: str) -> None:
        run(*command, env=self.env, limit_s=120)


def find_peer(name: str) -> str:
    if name != "ceph":
        return find_program(name)
    if not (gateway := shutil.which("radosgw")):
        raise ScriptError("Ceph is missing: install Debian's ceph-mon, ceph-osd and radosgw")
    return gateway


PEERS: dict[str, type[Peer]] = {
    "seaweedfs": SeaweedFs,
    "seaweedfs-oldest": OldSeaweedFs,
    "garage": Garage,
    "ceph": Ceph,
}
