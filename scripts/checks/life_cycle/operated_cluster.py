"""The cluster of the life-cycle check, and all that its operator does: start, stop, drain and forget servers."""

import json
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from cut_disk import command
from process import ScriptError
from s3_client import S3
from s3_deployment import S3_PORT, Host
from servers import get_json

ACCESS_KEY, SECRET_KEY = "life-cycle", "life-cycle-secret"
VOLUME_PORT = 8080
MASTERS = 3
MACHINES = 6
# Small, because each collection has a dozen writable volumes, and most must be full when the disks are.
VOLUME_BYTES = 2 << 20
# Twice a volume, which a vacuum needs on a full disk, and some more for a master's state.
RESERVE_BYTES = 6 << 20
ERASURE_AFTER_S = 2
DRAIN_LIMIT_S = 600
STORE_FLAGS = (f"--min-free-space={RESERVE_BYTES >> 20}MB",)
SERVER_FLAGS = (
    f"--volume-size-limit={VOLUME_BYTES >> 20}MB",
    f"--erasure-after={ERASURE_AFTER_S}s",
    "--s3-gc-grace=2s",
    # Files must survive a killed server as they are placed, without a repair that runs while they are read.
    "--repair-delay=10m",
)


class Machine:
    """One loopback address, one file system and one process."""

    def __init__(self, number: int, logs: Path) -> None:
        self.has_master = number <= MASTERS
        self.disk = Path(os.environ["SCRATCH"], f"machine{number}")
        self.host = Host(f"machine {number}", f"127.0.0.{number}", self.disk / "data", ())
        self.host.log_path = str(logs / f"machine{number}.log")
        self.host.env |= {"DULSE_S3_ACCESS_KEY": ACCESS_KEY, "DULSE_S3_SECRET_KEY": SECRET_KEY}
        self.name = self.host.label
        self.volume_address = f"{self.host.ip}:{VOLUME_PORT}"

    def mount(self, file_system: str, size_bytes: int, cleanup: ExitStack) -> None:
        self.disk.mkdir()
        if file_system == "tmpfs":
            command("mount", "-t", "tmpfs", "-o", f"size={size_bytes}", "tmpfs", str(self.disk))
        else:
            image = self.disk.with_suffix(".img")
            with image.open("wb") as file:
                file.truncate(size_bytes)
            # The block size of a large disk, and no blocks that only root may use.
            command("mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-N", "2048", str(image))
            command("mount", "-o", "loop", str(image), str(self.disk))
        cleanup.callback(command, "umount", str(self.disk))
        cleanup.callback(self.host.kill9)

    def start(self) -> None:
        self.host.run(os.environ["DULSE"])

    def is_started(self) -> bool:
        return self.host.process is not None

    def files(self) -> dict[Path, int]:
        """The size of each file, by its path in the data directory."""
        sizes = {}
        for directory, _, names in os.walk(self.host.directory):
            for path in (Path(directory, name) for name in names):
                with suppress(FileNotFoundError):
                    sizes[path.relative_to(self.host.directory)] = path.stat().st_size
        return sizes

    def volume_bytes(self) -> int:
        """In replicas and shards. The trash and a master's state are in subdirectories."""
        return sum(size for path, size in self.files().items() if len(path.parts) == 1)


class OperatedCluster:
    def __init__(self, logs: Path) -> None:
        self.logs = logs
        self.machines = [Machine(number, logs) for number in range(1, MACHINES + 1)]
        self.peers = ",".join(machine.host.ip for machine in self.machines[:MASTERS])
        secret = Path(os.environ["SCRATCH"], "secret")
        command(os.environ["DULSE"], "cluster", "new-secret", str(secret))
        self.secret_flag = f"--cluster-secret-file={secret}"

    def start_alone(self) -> None:
        self._start(self.machines[0], "server", *SERVER_FLAGS)

    def restart_with_peers(self) -> None:
        self.machines[0].host.stop()
        for machine in self.machines[:MASTERS]:
            self._start(machine, "server", f"--peers={self.peers}", self.secret_flag, *SERVER_FLAGS)

    def add_volume_server(self) -> None:
        machine = next(machine for machine in self.machines if not machine.is_started())
        self._start(machine, "volume", f"--master={self.peers}", self.secret_flag)

    def retire(self, machines: list[Machine]) -> None:
        """Drains them all at once, and stops and forgets each as soon as its command says so."""

        def retire_one(machine: Machine) -> None:
            self._administer("drain", machine)
            machine.host.stop()
            self._administer("forget", machine)

        with ThreadPoolExecutor(len(machines)) as pool:
            list(pool.map(retire_one, machines))

    def running(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.is_started()]

    def masters(self) -> list[str]:
        return [machine.host.address for machine in self.running() if machine.has_master]

    def gateways(self) -> list[S3]:
        machines = (machine for machine in self.running() if machine.has_master)
        return [S3(f"{machine.host.ip}:{S3_PORT}", ACCESS_KEY, SECRET_KEY) for machine in machines]

    def ask(self, path: str) -> Any:
        """What the first running master returns."""
        return get_json(self.masters()[0], path, timeout=10)

    def volume_bytes(self) -> int:
        return sum(machine.volume_bytes() for machine in self.running())

    def crashes(self) -> list[str]:
        codes = ((machine, machine.host.exit_code()) for machine in self.running())
        return [f"{machine.name} exited with {code}" for machine, code in codes if code is not None]

    def save_state(self) -> None:
        """Puts the masters' views and the disks' contents beside the logs."""
        for master in self.masters():
            with suppress(OSError, ScriptError):
                view = get_json(master, "/ui/status.json", timeout=10)
                (self.logs / f"status-{master}.json").write_text(json.dumps(view, indent=1))
        for machine in self.machines:
            lines = [f"{shutil.disk_usage(machine.disk).free:>10} free"]
            lines += [f"{size:>10} {path}" for path, size in sorted(machine.files().items())]
            (self.logs / f"{machine.disk.name}.files").write_text("\n".join(lines) + "\n")

    def _start(self, machine: Machine, *arguments: str) -> None:
        machine.host.arguments = [*arguments, f"--dir={machine.host.directory}", *STORE_FLAGS]
        machine.start()

    def _administer(self, verb: str, machine: Machine) -> None:
        words = ["cluster", verb, machine.volume_address]
        line = [os.environ["DULSE"], *words, f"--master={self.peers}", self.secret_flag]
        log = self.logs / f"{verb}-{machine.disk.name}.log"
        with log.open("wb") as output:
            try:
                done = subprocess.run(line, stdout=output, stderr=output, timeout=DRAIN_LIMIT_S, check=False)
                failure = f"exited with {done.returncode}" if done.returncode else None
            except subprocess.TimeoutExpired:
                failure = f"did not end within {DRAIN_LIMIT_S} s"
        if failure:
            raise ScriptError(f"`dulse {' '.join(words)}` {failure}: {log.read_text()[-500:]}")
