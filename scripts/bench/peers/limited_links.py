"""Lone uploads through one server of three, beside a plain TCP transfer of the same bytes to that server.

The client and each server have a network namespace, whose link to a bridge is limited in both directions.
"""

import contextlib
import json
import math
import os
import secrets
import socket
import statistics
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from measurement import TIMEOUT_S, Meter
from results import LABELS, MIB, Case, Round
from store import BUCKET, Store
from systems import Dulse, Minio

from namespaces import Network
from process import ScriptError
from servers import request, say
from slow_links import shape_rate

SIZE_BYTES, LINK_MBIT_PER_S = 8 * MIB, 100
LINK_PUT, LINK_SUBMIT = Case("link", 3, "PUT", SIZE_BYTES), Case("link", 3, "POST", SIZE_BYTES)
# They let volumes and placement settle, and are sent before the links are limited.
WARM_UP_UPLOADS = 30
# For each second of a round.
UPLOADS = 2
# A disturbance only lengthens a transfer, so the shortest of these counts.
WIRE_TRANSFERS = 3
# The namespace from which the stores are set up. Its link is not limited.
CONTROL = "control"
BOUNDARY = "5f0c2a7e91d3b6485f0c2a7e91d3b648"


def _member(store: Store, number: int) -> str:
    return f"{store.name}-{number}"


class LinkedStore(Store):
    network: Network

    def __init__(self, name: str, program: str, servers: int, s3: bool) -> None:
        super().__init__(name, program, servers, s3)
        self.hosts = [self.network.add(_member(self, number)) for number in range(servers)]

    def wrapper(self, number: int) -> Sequence[str]:
        return list(self.network.command(_member(self, number)))


class LinkedDulse(LinkedStore, Dulse):
    pass


class LinkedMinio(LinkedStore, Minio):
    pass


LINKED_STORES: dict[str, type[Store]] = {"dulse": LinkedDulse, "before": LinkedDulse, "minio": LinkedMinio}


@contextlib.contextmanager
def linked_network() -> Iterator[Network]:
    with contextlib.closing(Network()) as network:
        LinkedStore.network = network
        network.add(CONTROL)
        with network.inside(CONTROL):
            yield network


class LoneUploads:
    """All go to the same server, which does not lead. Each has a new connection, as the plain transfer has."""

    def __init__(self, store: Store, network: Network, case: Case) -> None:
        self.store, self.network, self.case = store, network, case
        self.gateway, self.client = store.client(), f"{store.name}-client"
        self.server = store.gateways.index(self.gateway.address)
        self.content = os.urandom(SIZE_BYTES)
        head = f'--{BOUNDARY}\r\nContent-Disposition: form-data; name="file"; filename="photo.jpg"\r\n'
        self.form = (
            f"{head}Content-Type: image/jpeg\r\n\r\n".encode() + self.content + f"\r\n--{BOUNDARY}--\r\n".encode()
        )
        self.wire_s = 0.0
        network.add(self.client)

    def run(self, seconds: float) -> Round:
        is_warm_up = not self.wire_s
        with self.network.inside(self.client):
            if is_warm_up:
                self._prepare()
            meter = Meter(self.store)
            latencies = [self._upload() for _ in range(math.ceil(UPLOADS * seconds))]
        result = meter.finish_serial(latencies, SIZE_BYTES)
        result.mean_ms, result.wire_ms = 1e3 * statistics.mean(latencies), 1e3 * self.wire_s
        ratios = ", ".join(f"{latency / self.wire_s:.2f}" for latency in latencies)
        label = LABELS[self.store.name] + (": warm-up" if is_warm_up else "")
        say(f"{self.case}: {label}: {ratios} times the wire time of {result.wire_ms:.0f} ms")
        return result

    def _prepare(self) -> None:
        for _ in range(WARM_UP_UPLOADS):
            self._upload()
        for name in (self.client, *(_member(self.store, number) for number in range(self.store.servers))):
            shape_rate(self.network, name, LINK_MBIT_PER_S)
        self.wire_s = min(self._transfer() for _ in range(WIRE_TRANSFERS))

    def _upload(self) -> float:
        """Returns the latency in seconds."""
        started = time.monotonic()
        if self.case == LINK_SUBMIT:
            headers = {"Content-Type": f"multipart/form-data; boundary={BOUNDARY}"}
            status, _, body = request(self.store.masters[self.server], "POST", "/submit", self.form, headers)
            is_stored = status == 201 and json.loads(body).get("size") == SIZE_BYTES
        else:
            status, _, body = self.gateway.call("PUT", f"{BUCKET}/{secrets.token_hex(12)}", self.content)
            is_stored = status == 200
        if not is_stored:
            raise ScriptError(f"an upload returned status {status} and {body[:200]!r}")
        return time.monotonic() - started

    def _transfer(self) -> float:
        """The seconds from connecting until the last byte has arrived."""
        with self.network.inside(_member(self.store, self.server)):
            listener = socket.create_server((self.store.hosts[self.server], 0))
        with listener, ThreadPoolExecutor(1) as receiver:
            drained, started = receiver.submit(_drain, listener), time.monotonic()
            with socket.create_connection(listener.getsockname(), TIMEOUT_S) as sender:
                sender.sendall(self.content)
            drained.result()
            return time.monotonic() - started


def _drain(listener: socket.socket) -> None:
    listener.settimeout(TIMEOUT_S)
    buffer = bytearray(MIB)
    with listener.accept()[0] as connection:
        connection.settimeout(TIMEOUT_S)
        while connection.recv_into(buffer):
            pass
