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
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from background import Background
from dulse_process import Dulse
from entry import run_check
from file_ledger import FidApi, Ledger, Violation
from isolation import isolate
from process import ScriptError
from s3_deployment import Deployment
from s3_endpoints import responds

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
    server: Dulse
    size: int
    began: float
    ended: float
    fid: str | None
    response: str


class Run:
    """The uploads during one kind of fault."""

    def __init__(self, cluster: Deployment) -> None:
        self.cluster, self.ledger, self.api = cluster, Ledger(), FidApi(lambda: [cluster.servers[0].master])
        self.uploads: list[Upload] = []
        self.outages: list[tuple[Dulse, float, float]] = []

    def await_healthy(self) -> None:
        self.cluster.admin("cluster", "wait", "--healthy", "--servers=3", "--timeout=90s")

    @contextmanager
    def outage(self, server: Dulse) -> Iterator[None]:
        began = time.monotonic()
        yield
        server.wait_until("it is ready", lambda: responds(f"http://{server.master}/readyz"))
        self.outages.append((server, began, time.monotonic()))

    def restart(self, server: Dulse) -> None:
        with self.outage(server):
            if code := server.stop():
                raise ScriptError(f"{server.name} exited with {code}")
            server.launch()

    def prepare_and_restart(self, server: Dulse) -> None:
        self.cluster.admin("cluster", "prepare-stop", server.volume, "--timeout=90s")
        self.restart(server)

    def wait_and_restart(self, server: Dulse) -> None:
        self.await_healthy()
        self.restart(server)

    def freeze(self, server: Dulse) -> None:
        self.await_healthy()
        time.sleep(LOAD_S)
        print(f"  freezing {server.name}{', the leader' if server is self.cluster.leader() else ''}")
        with self.outage(server):
            os.kill(server.pid, signal.SIGSTOP)
            time.sleep(FREEZE_S)
            os.kill(server.pid, signal.SIGCONT)

    def upload(self, server: Dulse, size: int) -> None:
        options = ["-sS", "--noproxy", "*", "--max-time", str(CURL_LIMIT_S), "--write-out", "\n%{http_code}"]
        command = ["curl", *options, "-F", "file=@-;filename=data.bin", f"http://{server.master}/submit"]
        body, began = os.urandom(size), time.monotonic()
        done = subprocess.run(command, input=body, capture_output=True)
        text, _, status = done.stdout.decode().rpartition("\n")
        fid = json.loads(text)["fid"] if status == "201" and done.returncode == 0 else None
        response = f"{status} {text}{done.stderr.decode().strip()}"
        self.uploads.append(Upload(server, size, began, time.monotonic(), fid, response))
        if fid:
            self.ledger.record(self.api, fid, body)
        time.sleep(max(0.0, began + INTERVALS_S[size] - time.monotonic()))

    def upload_during(self, fault: Callable[["Run", Dulse], None]) -> list[Upload]:
        """Returns the uploads that count."""
        servers = self.cluster.servers
        self.await_healthy()
        with Background(0, *(partial(self.upload, server, size) for server in servers for size in INTERVALS_S)):
            time.sleep(LOAD_S)
            leader = self.cluster.leader()
            for server in sorted(servers, key=lambda server: server is not leader):
                fault(self, server)
            self.await_healthy()
        return [upload for upload in self.uploads if self._counts(upload)]

    def _counts(self, upload: Upload) -> bool:
        outages = ((began, ended) for server, began, ended in self.outages if server is upload.server)
        return all(upload.ended < began or ended < upload.began for began, ended in outages)


FAULTS = {"prepare-stop": Run.prepare_and_restart, "sigterm": Run.wait_and_restart, "freeze": Run.freeze}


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
            print(f"    {upload.server.name}, after {upload.ended - upload.began:.2f} s: {upload.response}")
        violations += len(failed) + sum(took_s > limit_s for took_s in times_s)
    return violations


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--only", choices=FAULTS)
    only = parser.parse_args().only
    isolate(Path(os.environ["SCRATCH"]))
    violations = 0
    with Deployment() as cluster:
        cluster.start()
        for name in [only] if only else FAULTS:
            print(name)
            run = Run(cluster)
            violations += report(run.upload_during(FAULTS[name]), RESPONSE_LIMIT_S if name == "freeze" else math.inf)
            for file in run.ledger.files:
                run.ledger.read(file)
            print(f"  read back all {len(run.ledger.files)} acknowledged files")
    print(f"{violations} violations")
    return int(violations > 0)


if __name__ == "__main__":
    run_check(main, Violation)
