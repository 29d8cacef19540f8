"""The cluster of the life-cycle check, and all that its operator does: start, stop, drain and forget servers."""

import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from dulse_process import Admin, Dulse, new_secret
from launcher import run
from process import ScriptError
from s3_client import S3
from servers import get_json

MASTERS = 3
MACHINES = 6
# Small, because each collection has a dozen writable volumes, and most must be full when the disks are.
VOLUME_BYTES = 2 << 20
# Twice a volume, which a vacuum needs on a full disk, and some more for a master's state.
RESERVE_BYTES = 6 << 20
ERASURE_AFTER_S = 2
STORE_FLAGS = (f"--min-free-space={RESERVE_BYTES >> 20}MB",)
SERVER_FLAGS = (
    f"--volume-size-limit={VOLUME_BYTES >> 20}MB",
    f"--erasure-after={ERASURE_AFTER_S}s",
    "--s3-gc-grace=2s",
    # Files must survive a killed server as they are placed, without a repair that runs while they are read.
    "--repair-delay=10m",
)


class Machine(Dulse):
    """One loopback address, one file system and one process."""

    def __init__(self, number: int, logs: Path) -> None:
        self.has_master = number <= MASTERS
        self.disk = Path(os.environ["SCRATCH"], f"machine{number}")
        super().__init__(self.disk / "data", ip=f"127.0.0.{number}")
        self.name, self.log_path = f"machine {number}", logs / f"machine{number}.log"

    def mount(self, file_system: str, size_bytes: int, cleanup: ExitStack) -> None:
        self.disk.mkdir()
        if file_system == "tmpfs":
            run("mount", "-t", "tmpfs", "-o", f"size={size_bytes}", "tmpfs", str(self.disk))
        else:
            image = self.disk.with_suffix(".img")
            with image.open("wb") as file:
                file.truncate(size_bytes)
            # The block size of a large disk, and no blocks that only root may use.
            run("mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-N", "2048", str(image))
            run("mount", "-o", "loop", str(image), str(self.disk))
        cleanup.callback(run, "umount", str(self.disk))
        cleanup.callback(self.kill9)

    def files(self) -> dict[Path, int]:
        """The size of each file, by its path in the data directory."""
        sizes = {}
        for directory, _, names in os.walk(self.directory):
            for path in (Path(directory, name) for name in names):
                with suppress(FileNotFoundError):
                    sizes[path.relative_to(self.directory)] = path.stat().st_size
        return sizes

    def volume_bytes(self) -> int:
        """In replicas and shards. The trash and a master's state are in subdirectories."""
        return sum(size for path, size in self.files().items() if len(path.parts) == 1)


class OperatedCluster:
    def __init__(self, logs: Path) -> None:
        self.logs = logs
        self.machines = [Machine(number, logs) for number in range(1, MACHINES + 1)]
        self.peers = ",".join(machine.ip for machine in self.machines[:MASTERS])
        self.secret = new_secret(Path(os.environ["SCRATCH"], "secret"))

    def start_alone(self) -> None:
        self._start(self.machines[0], "server", {}, *SERVER_FLAGS)

    def restart_with_peers(self) -> None:
        self.machines[0].stop()
        for machine in self.machines[:MASTERS]:
            self._start(machine, "server", self.secret, f"--peers={self.peers}", *SERVER_FLAGS)

    def add_volume_server(self) -> None:
        machine = next(machine for machine in self.machines if not machine.process)
        self._start(machine, "volume", self.secret, f"--master={self.peers}")

    def retire(self, machines: list[Machine]) -> None:
        """Drains them all at once, and stops and forgets each as soon as its command says so."""

        def retire_one(machine: Machine) -> None:
            self._administer("drain", machine)
            machine.stop()
            self._administer("forget", machine)

        with ThreadPoolExecutor(len(machines)) as pool:
            list(pool.map(retire_one, machines))

    def running(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.process]

    def masters(self) -> list[str]:
        return [machine.master for machine in self.running() if machine.has_master]

    def gateways(self) -> list[S3]:
        return [machine.s3 for machine in self.running() if machine.has_master]

    def ask(self, path: str) -> Any:
        """What the first running master returns."""
        return get_json(self.masters()[0], path, timeout=10)

    def volume_bytes(self) -> int:
        return sum(machine.volume_bytes() for machine in self.running())

    def crashes(self) -> list[str]:
        codes = ((machine, machine.exit_code) for machine in self.running())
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

    def _start(self, machine: Machine, role: str, settings: dict[str, str], *flags: str) -> None:
        machine.role, machine.settings, machine.flags = role, settings, [*flags, *STORE_FLAGS]
        machine.launch()

    def _administer(self, verb: str, machine: Machine) -> None:
        Admin(machine.binary, self.peers, self.secret)("cluster", verb, machine.volume)
