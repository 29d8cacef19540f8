"""Reads uncached files from simulated hard disks, beside SeaweedFS and nginx.

    scripts/check hard-disks [--only JOB]... [--rounds N]

overload      800 clients fetch uncached files of 200 KiB from one volume of a server with three disks, and one client
              fetches a cached file from another. dulse has two replicas, and SeaweedFS cannot have two on one server
photos        eight clients fetch uncached photos of 3 MiB
slow-clients  eight clients fetch uncached files of 200 KiB, while 200 others have stopped reading a photo
beside        four clients fetch uncached files of 200 KiB, for 4 s, beside each of dulse's other uses of three disks.
              It has one round, and needs Debian's mate-backgrounds

A disk takes 8 ms for a seek, transfers 150 MB/s, and queues 128 requests. Its time is the sum of its seeks and
transfers, divided by the number of responses. Each figure is a median. A ratio is the peer's cost over dulse's. If
RELEASED_DULSE names a binary, that is a further peer.
"""

import argparse
import os
import random
import shutil
import socket
import statistics
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from hard_disk_stores import Nginx, OneDiskDulse, OnHardDisks, ThreeDiskDulse, ThreeDiskSeaweedFs, on_hard_disks
from hard_disk_uses import USES
from job_costs import HEADER
from measurement import Delivery, Load, deliver
from results import KIB, MIB, PHOTO_BYTES
from store import Store
from systems import SeaweedFs

from entry import positive, run_check
from isolation import isolate
from loop_disks import HARD_DISK_MB_PER_S, LATENCY_MS
from programs import find_program
from servers import request

SMALL_BYTES = 200 * KIB
SECONDS = 4

Figures = Mapping[str, float]
Trial = Callable[[OnHardDisks], Callable[[], Figures]]


def systems(dulse: type[Store] = OneDiskDulse, seaweedfs: type[Store] = SeaweedFs) -> list[Store]:
    released = os.environ.get("RELEASED_DULSE")
    stores = [dulse("dulse", find_program("dulse"), 1, False)]
    stores.append(seaweedfs("SeaweedFS", find_program("seaweedfs"), 1, False))
    return stores + ([dulse("Released", released, 1, False)] if released else [])


def compare(job: str, stores: Sequence[Store], trial: Trial, rounds: int) -> Figures:
    """Prints a row for each measure and peer, and returns the figures of the first store."""
    medians = []
    for store in stores:
        with on_hard_disks(store) as server:
            play = trial(server)
            played = [play() for _ in range(rounds)]
        medians.append({measure: statistics.median(each[measure] for each in played) for measure in played[0]})
    for measure, ours in medians[0].items():
        for store, theirs in zip(stores[1:], medians[1:], strict=True):
            print_row(job, measure, ours, store.name, theirs[measure])
    return medians[0]


def print_row(job: str, measure: str, ours: float, peer: str, theirs: float) -> None:
    print(f"| {job} | {measure} | {ours:,.2f} | {peer} | {theirs:,.2f} | {theirs / ours:.3g} |", flush=True)


def cold_load(server: OnHardDisks, paths: list[str], size_bytes: int, clients: int, seconds: float = SECONDS) -> Load:
    """Requests each file at most once, in a random order."""
    return Load(server.store.volume, "GET", random.sample(paths, len(paths)), size_bytes, clients, seconds, once=True)


def disk_time(server: OnHardDisks, load: Load) -> Figures:
    before = server.busy_ms()
    (delivery,) = deliver(load)
    return {"disk time, ms": (server.busy_ms() - before) / delivery.requests}


def overload(rounds: int) -> None:
    def trial(server: OnHardDisks) -> Callable[[], Figures]:
        cold = server.fill(SMALL_BYTES)
        cached = server.fill(KIB, KIB)
        while server.holders(cached[0]) <= server.holders(cold[0]):
            cached = server.fill(KIB, KIB)

        def play() -> Figures:
            server.cool()
            # Each replica's pages must be cached.
            for path in server.store.directory.glob(f"[0-9]/{cached[0].split(',')[0]}.dat"):
                path.read_bytes()
            latencies: list[float] = []
            with repeating(partial(time_fetch, server.store.volume, cached[0], latencies)):
                (crowd,) = deliver(cold_load(server, cold, SMALL_BYTES, 800))
            return {
                "the cached fetch's median, ms": 1e3 * statistics.median(latencies),
                "its p99, ms": 1e3 * sorted(latencies)[len(latencies) * 99 // 100],
                "the 800 clients' ms per response": 1e3 * crowd.seconds / crowd.requests,
            }

        return play

    compare("One of three disks is overloaded", systems(ThreeDiskDulse, ThreeDiskSeaweedFs), trial, rounds)


def time_fetch(address: str, path: str, latencies: list[float]) -> None:
    time.sleep(0.02)
    began = time.monotonic()
    status = request(address, "GET", f"/{path}", timeout=60)[0]
    latencies.append(time.monotonic() - began if status == 200 else float("inf"))


@contextmanager
def repeating(action: Callable[[], object]) -> Iterator[None]:
    has_ended = threading.Event()

    def repeat() -> None:
        while not has_ended.is_set():
            action()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def photos(rounds: int) -> None:
    def trial(server: OnHardDisks) -> Callable[[], Figures]:
        paths = server.fill(PHOTO_BYTES)

        def play() -> Figures:
            server.cool()
            return disk_time(server, cold_load(server, paths, PHOTO_BYTES, 8))

        return play

    job, nginx = "A photo of 3 MiB, eight readers", Nginx("nginx", str(shutil.which("nginx")), 1, False)
    limit_ms = LATENCY_MS + PHOTO_BYTES / HARD_DISK_MB_PER_S / 1e3
    for measure, ours in compare(job, [*systems(), nginx], trial, rounds).items():
        print_row(job, measure, ours, "The disk's limit", limit_ms)


def slow_clients(rounds: int) -> None:
    def trial(server: OnHardDisks) -> Callable[[], Figures]:
        paths, (photo,) = server.fill(SMALL_BYTES), server.fill(8 * MIB, 8 * MIB)
        host, port = server.store.volume.split(":")

        def play() -> Figures:
            server.cool()
            request(server.store.volume, "GET", f"/{photo}")
            with ExitStack() as stack:
                for _ in range(200):
                    client = stack.enter_context(socket.create_connection((host, int(port))))
                    client.sendall(f"GET /{photo} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
                    client.recv(1)
                time.sleep(1)
                return disk_time(server, cold_load(server, paths, SMALL_BYTES, 8))

        return play

    compare("200 KiB beside 200 slow clients", systems(), trial, rounds)


def beside(_rounds: int) -> None:
    with on_hard_disks(ThreeDiskDulse("dulse", find_program("dulse"), 1, True)) as server, ThreadPoolExecutor() as pool:
        paths = server.fill(SMALL_BYTES)

        def fetch() -> Delivery:
            return deliver(cold_load(server, paths, SMALL_BYTES, 4))[0]

        def elapsed_s(action: Callable[[], object]) -> float:
            began = time.monotonic()
            action()
            return time.monotonic() - began

        server.cool()
        undisturbed = fetch()
        for name, prepare in USES.items():
            server.speed_up()
            use = prepare(server)
            server.cool()
            alone_s = elapsed_s(use)
            server.cool()
            running = pool.submit(elapsed_s, use)
            disturbed = fetch()
            print_row(name, "elapsed, s", running.result(), "Alone", alone_s)
            print_row(name, "the fetches' median, ms", disturbed.median_ms, "Alone", undisturbed.median_ms)
            print_row(name, "their p99, ms", disturbed.p99_ms, "Alone", undisturbed.p99_ms)


JOBS = {job.__name__.replace("_", "-"): job for job in (overload, photos, slow_clients, beside)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", action="append", choices=JOBS, metavar="JOB")
    parser.add_argument("--rounds", type=positive(int), default=3)
    arguments = parser.parse_args()
    # Installing needs the network.
    find_program("seaweedfs")
    isolate(Path(os.environ["SCRATCH"]))
    print(HEADER)
    for name in arguments.only or JOBS:
        JOBS[name](arguments.rounds)


if __name__ == "__main__":
    run_check(main)
