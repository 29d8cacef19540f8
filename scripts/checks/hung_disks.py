"""Measures uploads to /submit while the disks of three servers hang in turn, and while one is slow.

    scripts/check hung-disks [--layout servers|volumes] [--seconds 15]

`servers` is three `dulse server` with --peers, and `volumes` one master with three `dulse volume`. By default both
run. Each disk is an ext4 on a loop device. For each server, one loop of curl uploads 2 kB and another 5 MB. First
strace delays every sync of one server by two seconds. Then each disk is frozen for --seconds, the leader's first.

Exit 1 unless every upload to a master with a working disk succeeds, within 10 s if a disk is frozen, the status names
each frozen disk, the slow disk keeps getting files and is never called stalled, and every acknowledged file is intact.
Needs root, util-linux, iproute2, e2fsprogs, curl and strace.
"""

import argparse
import json
import os
import subprocess
import threading
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from cut_disk import CutDisk, Unavailable
from dulse_process import Dulse, new_secret
from entry import positive, run_check
from isolation import isolate
from launcher import attempt, wait_until
from process import ScriptError
from servers import get_json, say

LAYOUTS = ("servers", "volumes")
# Sparse, and large enough for a master to spool uploads.
DISK_BYTES = 8 << 30
# The pause after an upload of each size. It bounds the data of a run.
PAUSES_S = {2_000: 0.05, 5_000_000: 1.0}
UPLOAD_LIMIT_S = 10
# A slow disk stays in service, so an upload to it waits for several syncs.
CURL_LIMIT_S = 30
SLOW_SYNC_US = 2_000_000
# Uploads run this long before and after a fault.
MARGIN_S = 2
POLL_S = 0.2
# Thaws when its input closes, so also if this script is killed.
FREEZE = 'trap "" INT TERM; fsfreeze -f "$0" && echo && cat; fsfreeze -u "$0"'


@dataclass(frozen=True)
class Upload:
    master: Dulse
    file: Path
    seconds: float
    fid: str | None
    output: str


class Cluster:
    def __init__(self, layout: str, cleanup: ExitStack) -> None:
        self.directory = Path(os.environ["SCRATCH"], layout)
        self.disks = [CutDisk(self.directory / f"disk{number}", DISK_BYTES) for number in (1, 2, 3)]
        for disk in self.disks:
            cleanup.callback(os.remove, disk.image)
            cleanup.callback(disk.detach)
            disk.attach()
        self.secret = new_secret(self.directory / "secret")
        if layout == "servers":
            self.masters = self.servers = self.on_disks("server", "--peers=127.0.0.1,127.0.0.2,127.0.0.3")
        else:
            self.masters = [self.process("master", 4, "--default-replication=001")]
            self.servers = self.on_disks("volume", f"--master={self.masters[0].master}")
        processes = dict.fromkeys(self.masters + self.servers)
        for process in processes:
            cleanup.callback(process.kill9)
            process.launch()
        for process in processes:
            process.wait_until("it is ready", process.has_announced)

    def on_disks(self, role: str, flag: str) -> list[Dulse]:
        return [self.process(role, n, flag, f"--dir={disk.mount_point}") for n, disk in enumerate(self.disks, 1)]

    def process(self, role: str, number: int, *flags: str) -> Dulse:
        directory = self.directory / f"{role}{number}"
        process = Dulse(directory, *flags, role=role, ip=f"127.0.0.{number}", settings=self.secret)
        process.log_path = Path(os.environ["CHECK_CACHE"], process.log_path.name)
        process.log_path.unlink(missing_ok=True)
        return process

    def await_health(self) -> None:
        self.masters[0].admin("cluster", "wait", "--healthy", "--servers=3", "--timeout=180s")

    def leads(self, server: Dulse) -> bool:
        return server in self.masters and bool(get_json(server.master, "/cluster/status")["IsLeader"])

    def mount_point(self, server: Dulse) -> str:
        return str(self.disks[self.servers.index(server)].mount_point)

    def watch(self, server: Dulse, seconds: float) -> float | None:
        """Polls the status for `seconds`. Returns when it first called the server's disk stalled."""
        master = next(master for master in self.masters if master is not server)
        began, named_s = time.monotonic(), None
        while time.monotonic() < began + seconds:
            findings = get_json(master.master, "/cluster/health")["findings"]
            stalls = [finding["sentence"] for finding in findings if finding["code"] == "DISK_STALLED"]
            if named_s is None and any(self.mount_point(server) in stall for stall in stalls):
                named_s = time.monotonic() - began
            time.sleep(POLL_S)
        return named_s


def upload_until(stop: threading.Event, master: Dulse, file: Path) -> list[Upload]:
    uploads = []
    curl = ["curl", "-sS", "--noproxy", "*", "--fail-with-body", "--max-time", str(CURL_LIMIT_S)]
    while not stop.wait(PAUSES_S[file.stat().st_size]):
        began = time.monotonic()
        done = attempt(*curl, "-F", f"file=@{file}", f"http://{master.master}/submit")
        fid = None if done.returncode else json.loads(done.stdout)["fid"]
        uploads.append(Upload(master, file, time.monotonic() - began, fid, done.stdout + done.stderr))
    return uploads


@contextmanager
def uploading(cluster: Cluster, files: list[Path]) -> Iterator[list[Upload]]:
    """The list is filled when the context ends."""
    uploads: list[Upload] = []
    stop, masters = threading.Event(), (cluster.masters * 3)[:3]
    with ThreadPoolExecutor(len(masters) * len(files)) as pool:
        loops = [pool.submit(upload_until, stop, master, file) for master in masters for file in files]
        try:
            time.sleep(MARGIN_S)
            yield uploads
            time.sleep(MARGIN_S)
        finally:
            stop.set()
    uploads.extend(upload for loop in loops for upload in loop.result())


@contextmanager
def frozen(mount_point: str) -> Iterator[None]:
    command = ["sh", "-c", FREEZE, mount_point]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as shell:
        if not (shell.stdout and shell.stdout.readline()):
            raise ScriptError(f"cannot freeze {mount_point}")
        yield


@contextmanager
def slow_syncs(server: Dulse) -> Iterator[None]:
    calls, trace = "fsync,fdatasync", Path(os.environ["SCRATCH"], f"{server.name}.trace")
    injection = ["-e", f"trace={calls}", "-e", f"inject={calls}:delay_exit={SLOW_SYNC_US}"]
    with subprocess.Popen(["strace", "-f", "-qq", "-o", trace, *injection, "-p", str(server.pid)]) as strace:
        try:
            wait_until("a sync is delayed", lambda: "DELAYED" in trace.read_text())
            yield
        finally:
            strace.terminate()


def file_count(server: Dulse) -> int:
    return sum(volume["FileCount"] for volume in get_json(server.volume, "/status")["Volumes"])


def summary(uploads: list[Upload]) -> str:
    failed = sum(upload.fid is None for upload in uploads)
    return f"{len(uploads)} uploads, {failed} failed, slowest {max(upload.seconds for upload in uploads):.1f} s"


def judge(cluster: Cluster, server: Dulse, uploads: list[Upload], limit_s: float) -> Iterator[str]:
    """Yields the violations among the uploads during a fault of the server's disk."""
    others = [upload for upload in uploads if upload.master is not server]
    say(f"  through masters with a working disk: {summary(others)}")
    if own := [upload for upload in uploads if upload.master is server]:
        say(f"  through its own master: {summary(own)}")
    for upload in others:
        if upload.fid is None or upload.seconds > limit_s:
            yield f"{upload.file.name} to {upload.master.name} took {upload.seconds:.1f} s: {upload.output}"
    cluster.await_health()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for upload in (upload for upload in uploads if upload.fid):
        with opener.open(f"http://{upload.master.master}/{upload.fid}", timeout=UPLOAD_LIMIT_S) as response:
            if response.read() != upload.file.read_bytes():
                yield f"{upload.fid} differs from what was uploaded"


def hang(cluster: Cluster, server: Dulse, files: list[Path], seconds: float) -> Iterator[str]:
    with uploading(cluster, files) as uploads:
        say(f"the disk of {server.name}{', the leader,' if cluster.leads(server) else ''} hangs")
        with frozen(cluster.mount_point(server)):
            named_s = cluster.watch(server, seconds)
    if named_s is None:
        yield f"the status did not name the disk of {server.name}"
    else:
        say(f"  the status named it after {named_s:.1f} s")
    yield from judge(cluster, server, uploads, UPLOAD_LIMIT_S)


def slow_down(cluster: Cluster, server: Dulse, files: list[Path], seconds: float) -> Iterator[str]:
    say(f"the syncs of {server.name}{', the leader,' if cluster.leads(server) else ''} take two seconds")
    with uploading(cluster, files) as uploads, slow_syncs(server):
        early = cluster.watch(server, seconds)
        before = file_count(server)
        late = cluster.watch(server, seconds)
        added = file_count(server) - before
    say(f"  it stored {added} files in the second half")
    if early or late or added <= 0:
        yield f"the slow disk of {server.name} was called stalled, or got no files"
    yield from judge(cluster, server, uploads, CURL_LIMIT_S)


def measure(layout: str, files: list[Path], seconds: float) -> Iterator[str]:
    with ExitStack() as cleanup:
        cluster = Cluster(layout, cleanup)
        cluster.await_health()
        yield from slow_down(cluster, max(cluster.servers, key=cluster.leads), files, seconds)
        for server in sorted(cluster.servers, key=cluster.leads, reverse=True):
            # The repairs of the previous round may have left it without a writable volume.
            get_json(cluster.masters[0].master, f"/vol/grow?count=1&dataNode={server.volume}")
            yield from hang(cluster, server, files, seconds)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--layout", choices=LAYOUTS, action="append")
    parser.add_argument("--seconds", type=positive(float), default=15)
    options = parser.parse_args()
    isolate(Path(os.environ["SCRATCH"]))
    say(f"server logs: {os.environ['CHECK_CACHE']}")
    files = [Path(os.environ["SCRATCH"], f"{size}.bin") for size in PAUSES_S]
    for file, size in zip(files, PAUSES_S, strict=True):
        file.write_bytes(os.urandom(size))
    violations = 0
    for layout in options.layout or LAYOUTS:
        for violation in measure(layout, files, options.seconds):
            violations += 1
            say(f"FAILED {violation}")
    say(f"{violations} violations")
    return 1 if violations else 0


if __name__ == "__main__":
    run_check(main, Unavailable)
