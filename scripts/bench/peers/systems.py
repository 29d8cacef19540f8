"""How each system is deployed: with its defaults, except for addresses, keys, redundancy, telemetry and scrubs."""

import json
import secrets
import ssl
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar

from store import ACCESS_KEY, BUCKET, READY_LIMIT_S, SECRET_KEY, Store

from dulse_process import Dulse, new_secret
from launcher import reserve_port, wait_until
from s3_client import S3
from servers import get_json, request

LOOPBACK = "127.0.0.1"
# In a container, distributed MinIO rejects 127.0.0.0/8. This address is added to the namespace's loopback interface.
LOOPBACK_ALIAS = "192.0.2.1"


def _addresses(count: int) -> list[str]:
    return _addresses_at([LOOPBACK] * count)


def _addresses_at(hosts: Sequence[str], following_ports: int = 0) -> list[str]:
    return [f"{host}:{reserve_port(following_ports)}" for host in hosts]


def _port(address: str) -> int:
    return int(address.split(":")[1])


def _write_private(path: Path, text: str) -> Path:
    path.touch(0o600)
    path.write_text(text)
    return path


def _volume_server_count(master: str, tls: ssl.SSLContext | None = None) -> int:
    centers = get_json(master, "/dir/status", timeout=5, tls=tls)["Topology"].get("DataCenters") or []
    return sum(len(rack.get("DataNodes") or []) for center in centers for rack in center.get("Racks") or [])


class DulseStore(Store):
    SYNC = "Yes: data and metadata"
    REDUNDANCY = "Two replicas; metadata in Raft on all three. TLS between servers, except for /submit"
    # The first scrub begins ten minutes after the start, and its cost would be charged to the requests of that round.
    FLAGS: ClassVar[Sequence[str]] = ("--scrub-interval=0",)

    def launch(self) -> None:
        # With several disks, their masters and volume servers have the ports that follow.
        self.masters, self.gateways = _addresses_at(self.hosts, self.DISKS), _addresses_at(self.hosts)
        self.volumes = volumes = _addresses_at(self.hosts, self.DISKS)
        self.master, self.volume, self.s3_address = self.masters[0], volumes[0], self.gateways[0]
        flags = self.server_flags()
        if self.servers > 1:
            flags.append(f"--peers={','.join(self.masters)}")
        # The fid API is compared with SeaweedFS alone, which does not encrypt either.
        secret = new_secret(self.directory / "cluster-secret") if self.servers > 1 and self.s3 else {}
        for number, addresses in enumerate(zip(self.masters, volumes, self.gateways, strict=True)):
            disks = [f"--dir={self.directory / str(number * self.DISKS + disk)}" for disk in range(self.DISKS)]
            self.spawn_role("server", addresses, [*disks, *flags], secret)

    def server_flags(self) -> list[str]:
        return list(self.FLAGS)

    def spawn_role(self, role: str, addresses: Sequence[str], flags: list[str], env: Mapping[str, str] = {}) -> None:
        """`addresses` are those of a master, a volume server and a gateway. A single role uses only its own."""
        ip, ports = addresses[0].partition(":")[0], [_port(address) for address in addresses]
        server = Dulse(self.directory / str(len(self.processes)), *flags, role=role, ip=ip, ports=ports, settings=env)
        server.binary, server.base_environment, server.has_root_key = self.program, self.environment, False
        if self.s3:
            server.settings |= {"DULSE_S3_ACCESS_KEY": ACCESS_KEY, "DULSE_S3_SECRET_KEY": SECRET_KEY}
        self.add_process(server)

    def form_cluster(self) -> None:
        self.wait("all masters know the leader", lambda: all(self._status(each)["Leader"] for each in self.masters))
        self.wait(
            "all servers have joined",
            lambda: _volume_server_count(self.leader() or self.master, self.tls) == self.servers * self.DISKS,
        )

    def _status(self, master: str) -> Any:
        return get_json(master, "/cluster/status", timeout=5, tls=self.tls)

    def leader(self) -> str | None:
        if self.servers == 1:
            return None
        return next((master for master in self.masters if self._status(master)["IsLeader"]), None)

    def client(self) -> S3:
        self.s3_address = self.gateways[1 if self.leader() == self.masters[0] else 0]
        return super().client()

    def volume_bytes(self) -> list[int]:
        statuses = [get_json(each, "/status", tls=self.tls) for each in self.volumes]
        return [sum(volume["Size"] for volume in status["Volumes"] or []) for status in statuses]


class SeaweedFs(Store):
    SYNC = "No: neither volume files nor the filer store"
    REDUNDANCY = "Replication 001 (two replicas); three masters, and three filers with LevelDB"

    def launch(self) -> None:
        self.masters = masters = _addresses(self.servers)
        self.master, self.ports = masters[0], [_port(master) for master in masters]
        flags = [f"-ip={LOOPBACK}", f"-ip.bind={LOOPBACK}", "-master.telemetry=false", "-volume.max=1000"]
        if self.servers > 1:
            flags += [f"-master.peers={','.join(masters)}", "-master.defaultReplication=001"]
        if self.s3:
            credentials = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
            identities = [{"name": "bench", "credentials": credentials, "actions": ["Admin"]}]
            config = _write_private(self.directory / "s3.json", json.dumps({"identities": identities}))
            flags += ["-filer", "-s3", f"-s3.config={config}", "-s3.port.iceberg=0", "-s3.port.lance=0"]
        self.gateways = _addresses(self.servers)
        for number, (master, gateway) in enumerate(zip(masters, self.gateways, strict=True)):
            volume, filer = _addresses(2)
            self.volume, self.s3_address, self.filer = volume, gateway, filer
            self.ports += map(_port, (volume, filer, gateway))
            disks = [self.directory / str(number * self.DISKS + disk) for disk in range(self.DISKS)]
            for disk in disks:
                disk.mkdir(exist_ok=True)
            data = ",".join(map(str, disks))
            ports = {"master": master, "volume": volume, "filer": filer, "s3": gateway}
            self.spawn(["server", f"-dir={data}", *flags, *(f"-{role}.port={_port(at)}" for role, at in ports.items())])

    def form_cluster(self) -> None:
        wait_until(f"{self.name}: all servers have joined", self._has_formed, READY_LIMIT_S)

    def _has_formed(self) -> bool:
        # A filer exits if the peer that it first copies from does not listen yet.
        for process in self.processes:
            if process.exit_code is not None:
                process.launch()
        gateways = self.gateways if self.s3 else []
        return _volume_server_count(self.master) == self.servers and all(request(at, "GET", "/") for at in gateways)

    def stop(self) -> None:
        super().stop()
        # It also listens on Unix sockets, which it names after its HTTP and gRPC ports.
        for port in getattr(self, "ports", []):
            for number in (port, port + 10000):
                for socket in Path("/tmp").glob(f"seaweedfs-*-{number}.sock"):
                    socket.unlink(missing_ok=True)


class Minio(Store):
    SYNC = "Yes: data and metadata files, but not their directories"
    REDUNDANCY = "One erasure set of three drives: two data shards and one parity shard"
    HOST = LOOPBACK_ALIAS

    def launch(self) -> None:
        subprocess.run(["ip", "address", "replace", f"{LOOPBACK_ALIAS}/32", "dev", "lo"], check=True)
        self.gateways = self.nodes = _addresses_at(self.hosts)
        self.s3_address = self.nodes[0]
        scheme = "https" if self.tls else "http"
        drives = [f"{scheme}://{node}{self.directory}/{number}" for number, node in enumerate(self.nodes)]
        env = {
            "MINIO_ROOT_USER": ACCESS_KEY,
            "MINIO_ROOT_PASSWORD": SECRET_KEY,
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            "MINIO_CALLHOME_ENABLE": "off",
        }
        if self.servers == 1:
            drives = [str(self.directory / "0")]
        else:
            # The first permits drives on the root file system.
            env |= {"MINIO_ROOTDRIVE_THRESHOLD_SIZE": "1MiB", "MINIO_STORAGE_CLASS_STANDARD": "EC:1"}
        for node in self.nodes:
            self.spawn(["server", f"--address={node}", *drives], env)

    def form_cluster(self) -> None:
        # With `maintenance`, a node is healthy only if the other two have a write quorum without it.
        path = "/minio/health/cluster" + ("?maintenance=true" if self.servers > 1 else "")
        self.wait(
            "all drives are online",
            lambda: all(request(node, "GET", path, tls=self.tls)[0] == 200 for node in self.nodes),
        )


class Garage(Store):
    SYNC = "No: `data_fsync` and `metadata_fsync` are off by default"
    REDUNDANCY = "`replication_factor = 2`, with LMDB"
    FSYNC = False

    def launch(self) -> None:
        self.configs: list[str] = []
        rpc_secret = secrets.token_hex(32)
        for number in range(self.servers):
            rpc, self.s3_address = _addresses(2)
            self.gateways.append(self.s3_address)
            settings = f"""
                metadata_dir = "{self.directory}/{number}/meta"
                data_dir = "{self.directory}/{number}/data"
                db_engine = "lmdb"
                data_fsync = {json.dumps(self.FSYNC)}
                metadata_fsync = {json.dumps(self.FSYNC)}
                replication_factor = {min(self.servers, 2)}
                rpc_bind_addr = "{rpc}"
                rpc_public_addr = "{rpc}"
                rpc_secret = "{rpc_secret}"
                [s3_api]
                s3_region = "us-east-1"
                api_bind_addr = "{self.s3_address}"
                {self.more_settings()}
            """
            self.configs.append(f"--config={_write_private(self.directory / f'{number}.toml', settings)}")
            # By default it logs every request, which the other systems do not.
            self.spawn([self.configs[-1], "server"], {"RUST_LOG": "warn"})

    def more_settings(self) -> str:
        """Further tables of its configuration."""
        return ""

    def form_cluster(self) -> None:
        self.wait("all nodes listen", lambda: all(self.run(config, "status") for config in self.configs))
        nodes = [self.run(config, "node", "id", "--quiet") for config in self.configs]
        admin = self.configs[-1]
        for node in nodes[:-1]:
            self.run(admin, "node", "connect", node)
        for number, node in enumerate(nodes):
            self.run(admin, "layout", "assign", f"--zone=zone{number}", "--capacity=100G", node.split("@")[0])
        self.run(admin, "layout", "apply", "--version=1")
        self.wait(
            "all nodes have the layout",
            lambda: all("layout version: 1" in self.run(config, "layout", "show") for config in self.configs),
        )
        self.run(admin, "key", "import", "--yes", ACCESS_KEY, SECRET_KEY)
        self.run(admin, "bucket", "create", BUCKET)
        self.run(admin, "bucket", "allow", "--read", "--write", "--owner", BUCKET, f"--key={ACCESS_KEY}")


class SyncingGarage(Garage):
    SYNC = "Yes: `data_fsync` and `metadata_fsync` are on"
    FSYNC = True


STORES: dict[str, type[Store]] = {
    "dulse": DulseStore,
    "before": DulseStore,
    "seaweedfs": SeaweedFs,
    "minio": Minio,
    "garage": Garage,
    "garage-sync": SyncingGarage,
}
