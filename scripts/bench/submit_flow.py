"""Measures uploads to /submit while three servers restart or freeze in turn.

    scripts/check submit-flow [--only prepare-stop|sigterm|freeze]

Three `dulse server`s run on loopback addresses. Each has two loops of plain `curl`, without retries: one uploads
2 kB, and one 5 MB. Each server in turn is then

    prepare-stop   restarted after `dulse cluster prepare-stop`
    sigterm        restarted without it, once the cluster is healthy
    freeze         stopped by SIGSTOP for 8 s; the leader comes first

A request counts unless its own master was down at some time during it. None that counts may fail, and in the
freeze none may take over 5 s. Every acknowledged file is read back, whether its request counts or not.

It takes under two minutes, and needs curl, about 6 GB of disk space, and root or user namespaces.
"""

import argparse
import json
import math
import os
import signal
import statistics
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from isolation import isolate
from process import ScriptError, ServerProcess

HOSTS = ("127.0.0.11", "127.0.0.12", "127.0.0.13")
# Each size, and the shortest time between the starts of two uploads, which bounds the disk space.
INTERVALS_S = {2_000: 0.05, 5_000_000: 0.5}
RESPONSE_LIMIT_S = 5
# Longer than the limit, so that no response in time is due to the thaw.
FREEZE_S = 8
CURL_LIMIT_S = 30
# Before each fault, so that it meets requests in progress.
LOAD_S = 1.5


@dataclass(frozen=True)
class Upload:
    host: str
    size: int
    # The start of the body. It makes each file unique.
    label: bytes
    began: float
    ended: float
    fid: str | None
    response: str


class Server(ServerProcess):
    def __init__(self, host: str, scratch: Path) -> None:
        self.name = self.host = host
        self.directory, self.log_path = scratch / host, scratch / f"{host}.log"
        self.process: subprocess.Popen[bytes] | None = None
        self.outages: list[tuple[float, float]] = []

    def start(self) -> None:
        flags = [f"--dir={self.directory}", f"--ip={self.host}", f"--peers={','.join(HOSTS)}"]
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen([os.environ["DULSE"], "server", *flags], stdout=log, stderr=log)

    def signal(self, number: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(number)

    def fetch(self, path: str) -> bytes | None:
        try:
            with urllib.request.urlopen(f"http://{self.host}:9333{path}", timeout=CURL_LIMIT_S) as response:
                return bytes(response.read())
        except (urllib.error.URLError, OSError):
            return None

    def leads(self) -> bool:
        return bool(json.loads(self.fetch("/cluster/status") or "{}").get("IsLeader"))

    def await_ready(self) -> None:
        deadline = time.monotonic() + 60
        while self.fetch("/readyz") is None:
            if time.monotonic() > deadline:
                raise ScriptError(f"{self.host} is not ready:\n{self.log_tail()}")
            time.sleep(0.05)

    @contextmanager
    def outage(self) -> Iterator[None]:
        began = time.monotonic()
        yield
        self.outages.append((began, time.monotonic()))

    def was_running(self, upload: Upload) -> bool:
        return all(upload.ended < began or ended < upload.began for began, ended in self.outages)


def dulse(*arguments: str) -> str:
    done = subprocess.run([os.environ["DULSE"], *arguments], capture_output=True, text=True)
    if done.returncode:
        raise ScriptError(f"dulse {' '.join(arguments)}: {done.stdout}{done.stderr}")
    return done.stdout


def await_healthy() -> None:
    dulse("cluster", "wait", "--healthy", "--servers=3", "--timeout=90s")


def body_of(label: bytes, size: int, noise: bytes) -> bytes:
    return label + noise[len(label) : size]


def upload_once(host: str, size: int, noise: bytes) -> Upload:
    label = os.urandom(16)
    options = ["-sS", "--max-time", str(CURL_LIMIT_S), "--write-out", "\n%{http_code}"]
    command = ["curl", *options, "-F", "file=@-;filename=data.bin", f"http://{host}:9333/submit"]
    began = time.monotonic()
    done = subprocess.run(command, input=body_of(label, size, noise), capture_output=True)
    text, _, status = done.stdout.decode().rpartition("\n")
    fid = json.loads(text)["fid"] if status == "201" and done.returncode == 0 else None
    return Upload(host, size, label, began, time.monotonic(), fid, f"{status} {text}{done.stderr.decode().strip()}")


def upload_until(stop: threading.Event, host: str, size: int, noise: bytes) -> list[Upload]:
    uploads: list[Upload] = []
    while not stop.is_set():
        uploads.append(upload_once(host, size, noise))
        stop.wait(max(0.0, uploads[-1].began + INTERVALS_S[size] - time.monotonic()))
    return uploads


def restart(server: Server) -> None:
    with server.outage():
        if code := server.stop():
            raise ScriptError(f"{server.host} exited with {code}:\n{server.log_tail()}")
        server.start()
        server.await_ready()


def prepare_and_restart(server: Server) -> None:
    dulse("cluster", "prepare-stop", f"{server.host}:8080", "--timeout=90s")
    restart(server)


def wait_and_restart(server: Server) -> None:
    await_healthy()
    restart(server)


def freeze(server: Server) -> None:
    await_healthy()
    time.sleep(LOAD_S)
    print(f"  freezing {server.host}{', the leader' if server.leads() else ''}", flush=True)
    with server.outage():
        server.signal(signal.SIGSTOP)
        time.sleep(FREEZE_S)
        server.signal(signal.SIGCONT)
        server.await_ready()


FAULTS = {"prepare-stop": prepare_and_restart, "sigterm": wait_and_restart, "freeze": freeze}


def upload_during(fault: Callable[[Server], None], servers: list[Server], noise: bytes) -> list[Upload]:
    stop = threading.Event()
    with ThreadPoolExecutor(len(HOSTS) * len(INTERVALS_S)) as pool:
        loops = [pool.submit(upload_until, stop, host, size, noise) for host in HOSTS for size in INTERVALS_S]
        try:
            time.sleep(LOAD_S)
            for server in sorted(servers, key=lambda server: not server.leads()):
                fault(server)
            await_healthy()
        finally:
            stop.set()
    return [upload for loop in loops for upload in loop.result()]


def report(uploads: list[Upload], limit_s: float) -> int:
    """Prints the figures of the uploads that count, and returns the number of violations."""
    violations = 0
    for size in INTERVALS_S:
        sized = [upload for upload in uploads if upload.size == size]
        if not sized:
            raise ScriptError(f"no upload of {size} bytes went to a running master")
        times_s = [upload.ended - upload.began for upload in sized]
        failed = [upload for upload in sized if upload.fid is None]
        print(
            f"  {size:>9,} bytes: {len(sized)} requests, {len(failed)} failed; "
            f"median {statistics.median(times_s):.3f} s, slowest {max(times_s):.2f} s"
        )
        for upload in failed[:5]:
            print(f"    {upload.host}, after {upload.ended - upload.began:.2f} s: {upload.response}")
        violations += len(failed) + sum(took_s > limit_s for took_s in times_s)
    return violations


def count_lost(server: Server, uploads: list[Upload], noise: bytes) -> int:
    stored = [upload for upload in uploads if upload.fid]
    lost = [it.fid for it in stored if server.fetch(f"/{it.fid}") != body_of(it.label, it.size, noise)]
    print(f"  read back {len(stored) - len(lost)} of {len(stored)} acknowledged files", *lost[:5], flush=True)
    return len(lost)


def measure(names: list[str], servers: list[Server]) -> int:
    noise, violations = os.urandom(max(INTERVALS_S)), 0
    by_host = {server.host: server for server in servers}
    await_healthy()
    for name in names:
        print(name, flush=True)
        uploads = upload_during(FAULTS[name], servers, noise)
        counted = [upload for upload in uploads if by_host[upload.host].was_running(upload)]
        violations += report(counted, RESPONSE_LIMIT_S if name == "freeze" else math.inf)
        violations += count_lost(servers[0], uploads, noise)
    return violations


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--only", choices=FAULTS)
    only = parser.parse_args().only
    scratch = Path(os.environ["SCRATCH"])
    isolate(scratch)
    for name in [name for name in os.environ if name.startswith("DULSE_") or name.lower().endswith("_proxy")]:
        del os.environ[name]
    secret = scratch / "cluster.secret"
    dulse("cluster", "new-secret", str(secret))
    os.environ.update(DULSE_MASTER=",".join(HOSTS), DULSE_CLUSTER_SECRET_FILE=str(secret))
    servers = [Server(host, scratch) for host in HOSTS]
    try:
        for server in servers:
            server.start()
        violations = measure([only] if only else list(FAULTS), servers)
    finally:
        for server in servers:
            server.kill9()
    print(f"{violations} violations")
    return int(violations > 0)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except ScriptError as error:
        sys.exit(str(error))
