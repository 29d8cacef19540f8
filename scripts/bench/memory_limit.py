"""Runs large uploads beside slow downloads on a server with a memory limit, and requires all to succeed.

    scripts/check memory-limit [--limit-mib 256] [--uploads 64] [--upload-mib 100] [--downloads 500]
                               [--download-mib 8] [--only submit|s3]

One new `dulse server` gets the uploads through /submit, and another through S3. Each download reads 32 KiB/s until
the uploads have ended, and then the rest. No request is retried, and every upload is read back.

The server runs in a child of this process's cgroup if one can be created, and must detect that limit. Otherwise it
gets --memory-limit, and only its resident memory is measured. The output says which.

The peak is the highest sample of what the kernel cannot reclaim, and must be within the limit. It includes socket
buffers, which cgroup v1 counts apart from its limit. The page cache fills the rest of a cgroup. The full size needs
13 GB in TMPDIR, which must be on a disk.
"""

import argparse
import contextlib
import http.client
import json
import os
import random
import resource
import shutil
import sys
import threading
import time
import zlib
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from dulse_process import Dulse
from entry import run_check
from process import ScriptError
from s3_client import S3

MIB = 1 << 20
SLOW_BYTES_PER_S = 32 << 10
SILENCE_LIMIT_S = 180
SAMPLE_INTERVAL_S = 0.05
CGROUPS = Path("/sys/fs/cgroup")
BLOCK = random.Random(1).randbytes(MIB)
FORM_START = b'--boundary\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\n'
FORM_END = b"\r\n--boundary--\r\n"


@dataclass(frozen=True)
class Cgroup:
    path: Path
    version: int

    def counters(self, name: str) -> dict[str, int]:
        lines = (self.path / name).read_text().splitlines()
        return {key: int(value) for key, value in map(str.split, lines)}

    def unreclaimable_bytes(self) -> dict[str, int]:
        stat = self.counters("memory.stat")
        if self.version == 2:
            return {"process": stat["anon"] + stat["shmem"], "sockets": stat["sock"]}
        sockets = int((self.path / "memory.kmem.tcp.usage_in_bytes").read_text())
        return {"process": stat["rss"] + stat["shmem"], "sockets": sockets}

    def limit(self, limit_bytes: int) -> None:
        if self.version == 2:
            memory, swap, swap_bytes = "memory.max", "memory.swap.max", 0
        else:
            memory, swap, swap_bytes = "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", limit_bytes
            # Sockets are counted only once they have a limit. This one is too high to throttle them.
            (self.path / "memory.kmem.tcp.limit_in_bytes").write_text(str(1 << 40))
        (self.path / memory).write_text(str(limit_bytes))
        if (self.path / swap).exists():
            (self.path / swap).write_text(str(swap_bytes))


@contextlib.contextmanager
def limited_cgroup(limit_bytes: int) -> Iterator[Cgroup | None]:
    """A child of this process's memory cgroup, which is removed afterwards."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    hierarchy, version = ("memory", 1) if "memory" in own else ("", 2)
    cgroup = Cgroup(CGROUPS / hierarchy / own.get(hierarchy, "").lstrip("/") / f"dulse-{os.getpid()}", version)
    with contextlib.ExitStack() as cleanup:
        usable: Cgroup | None = cgroup
        try:
            if not (cgroup.path.parent / "cgroup.procs").exists():
                raise FileNotFoundError(f"{cgroup.path.parent} is not a cgroup")
            cgroup.path.mkdir()
            cleanup.callback(cgroup.path.rmdir)
            cgroup.limit(limit_bytes)
        except OSError as error:
            print(f"cannot create a memory cgroup: {error}")
            usable = None
        yield usable


@dataclass(frozen=True)
class File:
    """Content that differs by `number`."""

    number: int
    mib: int

    def blocks(self) -> Iterator[bytes | memoryview]:
        for index in range(self.mib):
            yield b"%8d%8d" % (self.number, index)
            yield memoryview(BLOCK)[16:]

    def checksum(self) -> int:
        checksum = 0
        for block in self.blocks():
            checksum = zlib.crc32(block, checksum)
        return checksum


@dataclass(frozen=True)
class Stored:
    address: str
    target: str
    checksum: int


def send(address: str, method: str, target: str, body: list[bytes | memoryview], content_type: str) -> bytes:
    headers = {"Content-Length": str(sum(map(len, body))), "Content-Type": content_type}
    with contextlib.closing(http.client.HTTPConnection(address, timeout=SILENCE_LIMIT_S)) as connection:
        connection.request(method, target, body, headers)
        response = connection.getresponse()
        text = response.read()
    if response.status not in (200, 201):
        raise ScriptError(f"{response.status} {text[:300]!r}")
    return text


def submit(server: Dulse, file: File) -> Stored:
    form = [FORM_START, *file.blocks(), FORM_END]
    response = json.loads(send(server.master, "POST", "/submit", form, "multipart/form-data; boundary=boundary"))
    return Stored(server.volume, f"/{response['fid']}", file.checksum())


def put_object(s3: S3, file: File) -> Stored:
    put, get = (f"/{next(s3.links(method, [f'bucket/{file.number}']))}" for method in ("PUT", "GET"))
    send(s3.address, "PUT", put, list(file.blocks()), "application/octet-stream")
    return Stored(s3.address, get, file.checksum())


def download(stored: Stored, hurry: threading.Event, on_response: Callable[[], object] = lambda: None) -> None:
    """Reads slowly until `hurry` is set."""
    with contextlib.closing(http.client.HTTPConnection(stored.address, timeout=SILENCE_LIMIT_S)) as connection:
        connection.request("GET", stored.target)
        response, checksum = connection.getresponse(), 0
        on_response()
        while data := response.read(256 << 10 if hurry.is_set() else SLOW_BYTES_PER_S):
            checksum = zlib.crc32(data, checksum)
            hurry.wait(1)
    if (response.status, checksum) != (200, stored.checksum):
        raise ScriptError(f"status {response.status}, checksum {checksum:08x} instead of {stored.checksum:08x}")


def keep_downloading(stored: Stored, hurry: threading.Event, begun: threading.Semaphore) -> None:
    download(stored, hurry, begun.release)
    while not hurry.is_set():
        download(stored, hurry)


def report(what: str, errors: list[BaseException | None]) -> bool:
    failures = [error for error in errors if error]
    print(f"  {what}: {len(errors) - len(failures)} of {len(errors)} succeeded")
    for text in sorted({repr(error) for error in failures})[:3]:
        print(f"    {text}")
    return not failures


def run_load(upload: Callable[[File], Stored], options: argparse.Namespace) -> bool:
    popular = upload(File(-1, options.download_mib))
    hurry, begun = threading.Event(), threading.Semaphore(0)
    with ThreadPoolExecutor(options.uploads + options.downloads) as pool:
        try:
            downloads = [pool.submit(keep_downloading, popular, hurry, begun) for _ in range(options.downloads)]
            if not all(begun.acquire(timeout=SILENCE_LIMIT_S) for _ in downloads):
                raise ScriptError("not all downloads began")
            began = time.monotonic()
            uploads = [pool.submit(upload, File(number, options.upload_mib)) for number in range(options.uploads)]
            errors = [future.exception() for future in uploads]
            is_good = report(f"uploads of {options.upload_mib} MiB, in {time.monotonic() - began:.1f} s", errors)
        finally:
            hurry.set()
        is_good &= report(f"slow downloads of {options.download_mib} MiB", [it.exception() for it in downloads])
        reads = [pool.submit(download, future.result(), hurry) for future in uploads if not future.exception()]
        return report("uploads read back", [future.exception() for future in reads]) and is_good


def peak_while(load: Future[bool], measure: Callable[[], dict[str, int]]) -> dict[str, int]:
    peak: dict[str, int] = {}
    while not load.done():
        # A killed server has nothing to measure, and fails the load.
        with contextlib.suppress(KeyError):
            peak = max(peak, measure(), key=lambda sample: sum(sample.values()))
        time.sleep(SAMPLE_INTERVAL_S)
    return peak


def measure_route(route: str, cgroup: Cgroup | None, options: argparse.Namespace) -> bool:
    directory = Path(os.environ["SCRATCH"], route)
    flags = [] if cgroup else [f"--memory-limit={options.limit_mib}MB"]
    server = Dulse(directory, "--s3-buckets=bucket", *flags)
    if cgroup:
        server.prefix = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(cgroup.path / "cgroup.procs")]
    enforcer = f"a cgroup v{cgroup.version}" if cgroup else "--memory-limit, without a cgroup"
    print(f"{route}: {options.limit_mib} MiB by {enforcer}", flush=True)
    upload = (lambda file: submit(server, file)) if route == "submit" else (lambda file: put_object(server.s3, file))
    with server:
        with ThreadPoolExecutor(1) as pool:
            load = pool.submit(run_load, upload, options)
            measure = cgroup.unreclaimable_bytes if cgroup else lambda: {"resident": server.resident_bytes()}
            peak = peak_while(load, measure)
        parts = ", ".join(f"{name} {count / MIB:.0f}" for name, count in peak.items())
        print(f"  peak memory: {sum(peak.values()) / MIB:.0f} MiB ({parts})")
    shutil.rmtree(directory)
    return load.result() and sum(peak.values()) <= options.limit_mib * MIB


def main() -> None:
    parser = argparse.ArgumentParser()
    sizes = {"limit-mib": 256, "uploads": 64, "upload-mib": 100, "downloads": 500, "download-mib": 8}
    for name, default in sizes.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    parser.add_argument("--only", choices=("submit", "s3"))
    options = parser.parse_args()
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    is_good = True
    for route in [options.only] if options.only else ["submit", "s3"]:
        with limited_cgroup(options.limit_mib * MIB) as cgroup:
            is_good &= measure_route(route, cgroup, options)
    sys.exit(0 if is_good else 1)


if __name__ == "__main__":
    run_check(main)
