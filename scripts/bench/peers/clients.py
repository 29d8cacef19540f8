"""The requests of the S3 and fid workloads. Every PUT creates an object, and GETs read only acknowledged ones."""

import random
from abc import ABC, abstractmethod

from measurement import Load, measure
from results import MIB, Round
from store import BUCKET, Store

from process import ScriptError
from servers import assign, get_json

FID_VOLUMES, FID_CONNECTIONS, FIDS_PER_ASSIGN = 4, 16, 10_000
# Signing takes time, so a round gets targets for this multiple of the highest throughput so far.
HEADROOM, MIN_TARGETS = 2, 4000
MAX_READ_OBJECTS = 5000


def s3_connections(size_bytes: int) -> int:
    return 8 if size_bytes >= MIB else 32


class Client(ABC):
    """Loads one store with objects of one size. A PUT round ends early once it has written `round_limit_bytes`."""

    def __init__(self, store: Store, size_bytes: int, connections: int, round_limit_bytes: int) -> None:
        self.store, self.size_bytes, self.connections = store, size_bytes, connections
        self.max_puts = max(round_limit_bytes // size_bytes, connections)
        self.written: list[str] = []
        self.best_throughput = 0.0

    @abstractmethod
    def new_names(self, count: int) -> list[str]: ...

    @abstractmethod
    def resolve(self, method: str, names: list[str]) -> tuple[str, list[str]]:
        """The address to load, and the request target of each name."""

    def run(self, method: str, seconds: float) -> Round:
        if method == "PUT":
            wanted = max(int(self.best_throughput * seconds * HEADROOM), MIN_TARGETS)
            names = self.new_names(min(wanted, self.max_puts))
        elif self.written:
            names = random.sample(self.written, min(len(self.written), MAX_READ_OBJECTS))
        else:
            raise ScriptError("no objects to read, because every PUT round failed")
        address, targets = self.resolve(method, names)
        result = measure(self.store, Load(address, method, targets, self.size_bytes, self.connections, seconds))
        if method == "PUT" and not result.errors:
            self.written += names[: result.requests]
            self.best_throughput = max(self.best_throughput, result.value("throughput"))
        return result


class S3Client(Client):
    def __init__(self, store: Store, size_bytes: int, round_limit_bytes: int) -> None:
        super().__init__(store, size_bytes, s3_connections(size_bytes), round_limit_bytes)
        self.bytes_at_start: tuple[float, float] | None = None

    def run(self, method: str, seconds: float) -> Round:
        self.bytes_at_start = self.bytes_at_start or self.store.volume_bytes()
        result = super().run(method, seconds)
        local, total = (now - start for now, start in zip(self.store.volume_bytes(), self.bytes_at_start, strict=True))
        result.local_share = local / total if total else None
        return result

    def new_names(self, count: int) -> list[str]:
        return [f"{BUCKET}/{random.getrandbits(96):024x}" for _ in range(count)]

    def resolve(self, method: str, names: list[str]) -> tuple[str, list[str]]:
        client = self.store.client()
        return client.address, list(client.links(method, names))


class FidClient(Client):
    def __init__(self, store: Store, size_bytes: int, round_limit_bytes: int) -> None:
        super().__init__(store, size_bytes, FID_CONNECTIONS, round_limit_bytes)
        self.volumes: list[int] = []

    def new_names(self, count: int) -> list[str]:
        """Consecutive fids are in different volumes. Keys are unique in the cluster, so each is valid in any volume."""
        self.volumes = self.volumes or self._create_volumes()
        keys: list[str] = []
        while len(keys) < count:
            keys += (fid.split(",")[1] for fid in assign(self.store, FIDS_PER_ASSIGN))
        return [f"{self.volumes[number % FID_VOLUMES]},{key}" for number, key in enumerate(keys[:count])]

    def resolve(self, method: str, names: list[str]) -> tuple[str, list[str]]:
        return self.store.volume, names

    def _create_volumes(self) -> list[int]:
        get_json(self.store.master, f"/vol/grow?count={FID_VOLUMES}")
        return sorted(volume["Id"] for volume in get_json(self.store.volume, "/status")["Volumes"])[:FID_VOLUMES]
