"""The requests of the S3 and fid workloads. Every upload creates an object, and GETs read only acknowledged ones."""

import math
import random
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import replace

from measurement import TIMEOUT_S, Delivery, Load, measure, measure_each, send, wait_until_idle
from results import MIB, Round
from store import BUCKET, Store

from process import ScriptError
from servers import assign

# About as many as dulse assigns in one volume before another has its turn.
FIDS_PER_ASSIGN = 500
# Signing takes time, so a round gets targets for this multiple of the highest throughput so far.
HEADROOM, MIN_TARGETS = 3, 4000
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

    UPLOAD_METHOD = "PUT"

    def __init__(self, store: Store, size_bytes: int, connections: int, round_limit_bytes: int) -> None:
        self.store, self.size_bytes, self.connections = store, size_bytes, connections
        self.max_puts = max(round_limit_bytes // size_bytes, connections)
        self.written: list[str] = []
        self.working_set: list[str] = []
        self.best_throughput = 0.0

    @abstractmethod
    def new_names(self, count: int) -> list[str]: ...

    @abstractmethod
    def resolve(self, method: str, names: list[str]) -> dict[str, list[str]]:
        """The addresses to load, and the request targets of each."""

    def acknowledged(self, names: list[str], deliveries: Sequence[Delivery]) -> list[str]:
        """Of names that were dealt to the addresses in turn, those that are certainly stored."""
        return names[: len(deliveries) * min(delivery.requests for delivery in deliveries)]

    def loads(self, method: str, names: list[str], seconds: float, once: bool = False) -> list[Load]:
        shares = self.resolve(method, names)
        connections = [len(range(first, self.connections, len(shares))) for first in range(len(shares))]
        return [
            Load(address, method, targets, self.size_bytes, count, seconds, once)
            for (address, targets), count in zip(shares.items(), connections, strict=True)
        ]

    def run(self, method: str, seconds: float) -> Round:
        return self._put(seconds) if method == "PUT" else self._read_warm(seconds)

    def _put(self, seconds: float) -> Round:
        wanted = max(int(self.best_throughput * seconds * HEADROOM), MIN_TARGETS)
        names = self.new_names(min(wanted, self.max_puts))
        result, deliveries = measure_each(self.store, self.loads(self.UPLOAD_METHOD, names, seconds))
        if not result.errors:
            self.written += self.acknowledged(names, deliveries)
            self.best_throughput = max(self.best_throughput, result.value("throughput"))
        return result

    def _read_warm(self, seconds: float) -> Round:
        if not self.written:
            raise ScriptError("no objects to read, because every PUT round failed")
        for attempt in range(MAX_GET_ATTEMPTS):
            if attempt or not self.working_set:
                self._warm()
            result = measure(self.store, *self.loads("GET", self.working_set, seconds))
            if result.errors or result.value("read_per_byte") <= WARM_DISK_SHARE:
                break
        return result

    def _warm(self) -> None:
        """Reads the working set once, because a PUT with O_DIRECT leaves nothing cached."""
        count = min(len(self.written), MAX_READ_OBJECTS, MAX_READ_BYTES // self.size_bytes)
        self.working_set = self.working_set or random.sample(self.written, count)
        cpu_seconds = self.store.cpu_seconds()
        send(*self.loads("GET", self.working_set, TIMEOUT_S, once=True))
        # This is not background work.
        self.store.counted_cpu_seconds += wait_until_idle(self.store) - cpu_seconds


class S3Client(Client):
    """Spreads the load over all gateways. Each reads all objects, wherever they were uploaded."""

    def __init__(self, store: Store, size_bytes: int, round_limit_bytes: int, connections: int | None = None) -> None:
        super().__init__(store, size_bytes, connections or s3_connections(size_bytes), round_limit_bytes)
        self.bytes_at_start: list[int] | None = None

    def run(self, method: str, seconds: float) -> Round:
        self.bytes_at_start = self.bytes_at_start or self.store.volume_bytes()
        result = super().run(method, seconds)
        stored = [now - start for now, start in zip(self.store.volume_bytes(), self.bytes_at_start, strict=True)]
        if len(stored) > 1:
            result.imbalance = max(stored) / max(min(stored), 1)
        return result

    def new_names(self, count: int) -> list[str]:
        return [f"{BUCKET}/{random.getrandbits(96):024x}" for _ in range(count)]

    def resolve(self, method: str, names: list[str]) -> dict[str, list[str]]:
        gateways = self.store.clients()
        return {
            gateway.address: list(gateway.links(method, names if method == "GET" else names[number :: len(gateways)]))
            for number, gateway in enumerate(gateways)
        }


class LoneClient(S3Client):
    """One request at a time, and equally many at each gateway, so that it does not matter which server leads."""

    # For each gateway and each second of a round.
    REQUESTS = {"PUT": 200, "GET": 500}

    def run(self, method: str, seconds: float) -> Round:
        if method == "GET" and not self.written:
            raise ScriptError("no objects to read, because every PUT round failed")
        if method == "GET" and not self.working_set:
            self._warm()
        count, gateways = math.ceil(self.REQUESTS[method] * seconds), self.store.clients()
        shares = [
            self.new_names(count) if method == "PUT" else random.choices(self.working_set, k=count) for _ in gateways
        ]
        limit_s = TIMEOUT_S * max(seconds, 1)
        loads = [
            Load(gateway.address, method, list(gateway.links(method, names)), self.size_bytes, 1, limit_s, once=True)
            for gateway, names in zip(gateways, shares, strict=True)
        ]
        result, _ = measure_each(self.store, loads, in_turn=True)
        if result.requests != count * len(loads):
            result.errors.append(f"only {result.requests} of {count * len(loads)} requests were answered")
        if method == "PUT" and not result.errors:
            self.written += (name for names in shares for name in names)
        return result

    def _warm(self) -> None:
        """On one connection too: a burst would leave the servers with threads and connections to spare."""
        self.working_set = self.written[-self.REQUESTS["GET"] :]
        for gateway in self.store.clients():
            targets = list(gateway.links("GET", self.working_set))
            send(Load(gateway.address, "GET", targets, self.size_bytes, 1, TIMEOUT_S, once=True))


class FidClient(Client):
    def __init__(self, store: Store, size_bytes: int, round_limit_bytes: int) -> None:
        super().__init__(store, size_bytes, fid_connections(size_bytes), round_limit_bytes)

    def new_names(self, count: int) -> list[str]:
        fids: list[str] = []
        while len(fids) < count:
            fids += assign(self.store, FIDS_PER_ASSIGN)
        return fids[:count]

    def resolve(self, method: str, names: list[str]) -> dict[str, list[str]]:
        return {self.store.volume: names}


class SubmitClient(Client):
    """Spreads uploads over the masters' /submit, and reads each file at its `fileUrl`."""

    UPLOAD_METHOD = "POST"

    def __init__(self, store: Store, size_bytes: int, round_limit_bytes: int) -> None:
        super().__init__(store, size_bytes, s3_connections(size_bytes), round_limit_bytes)

    def new_names(self, count: int) -> list[str]:
        return ["submit"] * count

    def acknowledged(self, names: list[str], deliveries: Sequence[Delivery]) -> list[str]:
        return [url for delivery in deliveries for url in delivery.file_urls]

    def resolve(self, method: str, names: list[str]) -> dict[str, list[str]]:
        masters = self.store.masters
        if method != "GET":
            return {master: names[number :: len(masters)] for number, master in enumerate(masters)}
        shares: dict[str, list[str]] = {}
        for url in names:
            address, _, fid = url.removeprefix("http://").partition("/")
            shares.setdefault(address, []).append(fid)
        return shares


class ReconnectingClient(SubmitClient):
    """Opens a connection for each request, as curl does."""

    def loads(self, method: str, names: list[str], seconds: float, once: bool = False) -> list[Load]:
        return [replace(load, reconnects=True) for load in super().loads(method, names, seconds, once)]
