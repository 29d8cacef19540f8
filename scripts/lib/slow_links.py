"""Latency and rate limits between network namespaces, on kernels without netem.

Each host gets a TUN device, and a relay process passes IP packets between them after a delay. So TCP sees the real
round trip, in handshakes and congestion control too.
"""

import collections
import contextlib
import fcntl
import multiprocessing
import os
import select
import socket
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from launcher import run
from namespaces import Network

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
DEVICE = "slow0"
# Further packets are dropped, as by a router.
MAX_QUEUED_PACKETS = 20_000


@contextlib.contextmanager
def latency(network: Network, names: list[str], round_trip_ms: float) -> Iterator[None]:
    """Delays all packets between these hosts. The routes disappear with the devices."""
    with ThreadPoolExecutor(1) as visitor:
        devices = {network.members[name][1]: visitor.submit(_open_tun, network, name).result() for name in names}
    relay = multiprocessing.get_context("fork").Process(target=_relay, args=(devices, round_trip_ms / 2000))
    relay.start()
    try:
        for name in names:
            namespace, own, _ = network.members[name]
            run("ip", "-n", namespace, "link", "set", DEVICE, "up")
            for other in devices.keys() - {own}:
                run("ip", "-n", namespace, "route", "add", other, "dev", DEVICE, "src", own)
        yield
    finally:
        relay.kill()
        relay.join()
        for device in devices.values():
            os.close(device)


def limit_rate(network: Network, name: str, mbit_per_s: int) -> None:
    """Limits both directions of a host's link to the bridge."""
    bucket = ("root", "tbf", "rate", f"{mbit_per_s}mbit", "burst", "128k", "latency", "50ms")
    for namespace, device in _link_ends(network, name):
        run("tc", "-n", namespace, "qdisc", "replace", "dev", device, *bucket)


def _link_ends(network: Network, name: str) -> list[tuple[str, str]]:
    """The namespace and the device of each."""
    return [(network.bridge, f"port{list(network.members).index(name) + 1}"), (network.members[name][0], "eth0")]


def received_bytes(network: Network, name: str) -> int:
    return int(run(*network.command(name), "cat", "/sys/class/net/eth0/statistics/rx_bytes"))


def measure_round_trip_ms(network: Network, name: str, address: tuple[str, int]) -> float:
    """The time of a TCP handshake from a host."""

    def handshake() -> float:
        network.enter(name)
        start = time.monotonic()
        socket.create_connection(address, timeout=10).close()
        return (time.monotonic() - start) * 1000

    with ThreadPoolExecutor(1) as visitor:
        return min(visitor.submit(handshake).result() for _ in range(3))


def _open_tun(network: Network, name: str) -> int:
    network.enter(name)
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    return device


def _relay(devices: dict[str, int], delay_s: float) -> None:
    queue: collections.deque[tuple[float, int, bytes]] = collections.deque()
    parent = os.getppid()
    while os.getppid() == parent:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else 1
        for source in select.select(list(devices.values()), [], [], timeout)[0]:
            packet = os.read(source, 65536)
            target = devices.get(socket.inet_ntoa(packet[16:20])) if packet[0] >> 4 == 4 else None
            if target is not None and len(queue) < MAX_QUEUED_PACKETS:
                queue.append((time.monotonic() + delay_s, target, packet))
        while queue and queue[0][0] <= time.monotonic():
            _, target, packet = queue.popleft()
            with contextlib.suppress(OSError):  # The device is not up yet.
                os.write(target, packet)
