"""The requests of the S3 and fid workloads. Every PUT creates an object, and GETs read only acknowledged ones."""

import random
from abc import ABC, abstractmethod
from dataclasses import replace

from measurement import TIMEOUT_S, Load, measure, send, wait_until_idle
from results import MIB, Round
from store import BUCKET, Store

from process import ScriptError
from servers import assign, get_json

FID_VOLUMES, FIDS_PER_ASSIGN = 4, 10_000
# Signing takes time, so a round gets targets for this multiple of the highest throughput so far.
HEADROOM, MIN_TARGETS = 2, 4000
# The working sets of all systems must fit in the page cache together.
MAX_READ_OBJECTS, MAX_READ_BYTES = 5000, 256 * MIB
# The kernel may evict pages, and a GET may go to another replica. A round that reads more from disk is repeated.
WARM_DISK_SHARE, MAX_GET_ATTEMPTS = 0.01, 3


def s3_connections(size_bytes: int) -> int:
    return 8 if size_bytes >= MIB else 32


def fid_connections(size_bytes: int) -> int:
    return 4 if size_bytes >= MIB else 16


class Client(ABC):
    """Loads one store with objects of one size. A PUT round ends early once it has written `round_limit_bytes`."""

    def __init__(self, store: Store, size_bytes: int, connections: int, round_limit_bytes: int) -> None:
        self.store, self.size_bytes, self.connections = store, size_bytes, connections
        self.max_puts = max(round_limit_bytes // size_bytes, connections)
        self.written: list[str] = []
        self.working_set: list[str] = []
        self.best_throughput = 0.0

    @abstractmethod
    def new_names(self, count: int) -> list[str]: ...

    @abstractmethod
    def resolve(self, method: str, names: list[str]) -> tuple[str, list[str]]:
        """The address to load, and the request target of each name."""

    def load(self, method: str, names: list[str], seconds: float) -> Load:
        address, targets = self.resolve(method, names)
        return Load(address, method, targets, self.size_bytes, self.connections, seconds)

    def run(self, method: str, seconds: float) -> Round:
        return self._put(seconds) if method == "PUT" else self._read_warm(seconds)

    def _put(self, seconds: float) -> Round:
        wanted = max(int(self.best_throughput * seconds * HEADROOM), MIN_TARGETS)
        names = self.new_names(min(wanted, self.max_puts))
        result = measure(self.store, self.load("PUT", names, seconds))
        if not result.errors:
            self.written += names[: result.requests]
            self.best_throughput = max(self.best_throughput, result.value("throughput"))
        return result

    def _read_warm(self, seconds: float) -> Round:
        if not self.written:
            raise ScriptError("no objects to read, because every PUT round failed")
        for attempt in range(MAX_GET_ATTEMPTS):
            if attempt or not self.working_set:
                self._warm()
            result = measure(self.store, self.load("GET", self.working_set, seconds))
            if result.errors or result.value("read_per_byte") <= WARM_DISK_SHARE:
                break
        return result

    def _warm(self) -> None:
        """Reads the working set once, because a PUT with O_DIRECT leaves nothing cached."""
        count = min(len(self.written), MAX_READ_OBJECTS, MAX_READ_BYTES // self.size_bytes)
        self.working_set = self.working_set or random.sample(self.written, count)
        cpu_seconds = self.store.cpu_seconds()
        send(replace(self.load("GET", self.working_set, TIMEOUT_S), once=True))
        # This is not background work.
        self.store.counted_cpu_seconds += wait_until_idle(self.store) - cpu_seconds


class S3Client(Client):
    def __init__(self, store: Store, size_bytes: int, round_limit_bytes: int, connections: int | None = None) -> None:
        super().__init__(store, size_bytes, connections or s3_connections(size_bytes), round_limit_bytes)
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
        super().__init__(store, size_bytes, fid_connections(size_bytes), round_limit_bytes)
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
