"""The part of `repair-rate` that moves a volume, and measures how long its requests wait meanwhile."""

import http.client
import json
import os
import random
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from dulse_process import Dulse, FidServer
from process import ScriptError
from servers import get_json, request

SIZES_MB = (200, 2000)
FILE = random.Random(1).randbytes(250_000)
SMALL_BYTES = 4096
WRITERS = 4
MOVES = 3
PAUSE_S = 0.005
LONGEST_MOVE_S = 600
KINDS = ("read", "overwrite", "delete")


class Client:
    """Overwrites, reads and deletes one fid through one server, and keeps the longest wait of each kind."""

    def __init__(self, address: str, fid: str, is_done: threading.Event) -> None:
        self.address = address
        self.fid = fid
        self.is_done = is_done
        self.longest_s = dict.fromkeys(KINDS, 0.0)
        self.requests = 0

    def run(self) -> None:
        while not self.is_done.is_set():
            for _ in range(2):
                content = random.randbytes(SMALL_BYTES)
                self.send("overwrite", "PUT", content, 201)
            if self.send("read", "GET", None, 200) != content:
                raise ScriptError(f"GET {self.fid} from {self.address}: wrong content")
            self.send("delete", "DELETE", None, 202)
            time.sleep(PAUSE_S)

    def send(self, kind: str, method: str, body: bytes | None, expected: int) -> bytes:
        began = time.monotonic()
        try:
            status, _, response = request(self.address, method, f"/{self.fid}", body)
        except (OSError, http.client.HTTPException) as error:
            raise ScriptError(f"{method} {self.fid} at {self.address}: {error}") from error
        self.longest_s[kind] = max(self.longest_s[kind], time.monotonic() - began)
        self.requests += 1
        if status != expected:
            raise ScriptError(f"{method} {self.fid} at {self.address}: {status} {response[:200]!r}")
        return bytes(response)


@contextmanager
def three_servers(scratch: str, volume_flags: list[str], master_flags: list[str]) -> Iterator[list[Dulse]]:
    """One `dulse server` and two volume servers. Afterwards, `scratch` is removed."""
    first = FidServer(Path(scratch, "1"), *volume_flags, *master_flags)
    others = [Dulse(Path(scratch, name), f"--master={first.master}", *volume_flags, role="volume") for name in "23"]
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, scratch, ignore_errors=True)
        for server in (first, *others):
            stack.push(server).launch()
        first.start()
        yield [first, *others]


def measure_moves(scratch: str, rate_mb: int) -> None:
    """Prints the longest waits during the moves of a small and a large volume. A failed request is an error."""
    longest = [measure_size(os.path.join(scratch, str(size_mb)), size_mb, rate_mb) for size_mb in SIZES_MB]
    print(f"longest wait with {SIZES_MB[1]} MB over {SIZES_MB[0]} MB: {longest[1] / longest[0]:.2f}", flush=True)


def measure_size(scratch: str, size_mb: int, rate_mb: int) -> float:
    """The median, over several moves of one volume, of each move's longest wait in seconds."""
    store = ["--max-volumes=1", f"--repair-rate={rate_mb}MB"]
    masters = ["--default-replication=001", f"--volume-size-limit={2 * SIZES_MB[-1]}MB"]
    with three_servers(scratch, store, masters) as servers:
        first, addresses = servers[0], [server.volume for server in servers]
        with ThreadPoolExecutor(WRITERS) as writers:
            list(writers.map(lambda _: upload(first.master), range(size_mb * 1_000_000 // len(FILE))))
        fids = [upload(first.master) for _ in addresses]

        def under_load(label: str, work: Callable[[], None]) -> float:
            return longest_wait(f"{size_mb} MB, {label}", dict(zip(addresses, fids, strict=True)), work)

        under_load("no move", lambda: time.sleep(5))
        waits = [under_load("move", lambda: move_primary(first.master, addresses, fids[0])) for _ in range(MOVES)]
        return sorted(waits)[MOVES // 2]


def upload(master: str) -> str:
    assigned = get_json(master, "/dir/assign")
    status, _, response = request(assigned["url"], "PUT", f"/{assigned['fid']}", FILE)
    if status != 201:
        raise ScriptError(f"PUT {assigned['fid']}: {status} {json.loads(response)}")
    return str(assigned["fid"])


def longest_wait(label: str, fids: dict[str, str], work: Callable[[], None]) -> float:
    """Runs `work` while a client uses each server, and prints and returns the longest wait."""
    is_done = threading.Event()
    clients = [Client(address, fid, is_done) for address, fid in fids.items()]
    began = time.monotonic()
    with ThreadPoolExecutor(len(clients)) as pool:
        running = [pool.submit(client.run) for client in clients]
        try:
            work()
        finally:
            is_done.set()
        for client in running:
            client.result()
    longest = {kind: max(client.longest_s[kind] for client in clients) for kind in KINDS}
    waits = ", ".join(f"{kind} {seconds * 1000:.0f} ms" for kind, seconds in longest.items())
    count = sum(client.requests for client in clients)
    print(f"{label}: {count} requests in {time.monotonic() - began:.1f} s, none failed; longest {waits}", flush=True)
    return max(longest.values())


def move_primary(master: str, addresses: list[str], fid: str) -> None:
    volume = fid.split(",")[0]
    holders = [location["url"] for location in get_json(master, f"/dir/lookup?volumeId={volume}")["locations"]]
    target = next(address for address in addresses if address not in holders)
    command = [os.environ["DULSE"], "volume", "move", volume, f"--from={holders[0]}", f"--to={target}"]
    moved = subprocess.run(
        [*command, f"--master={master}"], capture_output=True, text=True, timeout=LONGEST_MOVE_S, check=False
    )
    if moved.returncode != 0:
        raise ScriptError(f"the move failed: {moved.stderr}")
