"""The processes of one system under test, and their CPU, memory and disk I/O as the kernel reports them."""

import contextlib
import os
import re
import secrets
import shutil
import ssl
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import ClassVar

from launcher import Process, run, wait_until
from process import ScriptError
from s3_client import S3
from servers import say

BUCKET = "bench"
# In the only format that Garage imports.
ACCESS_KEY, SECRET_KEY = f"GK{secrets.token_hex(12)}", secrets.token_hex(32)
READY_LIMIT_S = 60


def process_cpu_seconds(pid: int) -> float:
    """A process's user and system time. /proc/PID/stat has it only in ticks of 10 ms."""
    # The clock id is that of clock_getcpuclockid(3), which Python lacks.
    own = time.clock_gettime(~pid << 3 | 2)
    # Its children that have ended, such as image workers.
    ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[13:15]
    return own + sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


class Store(ABC):
    """One system on one or three servers. Without `s3`, it serves only the fid API."""

    # Whether it syncs before it acknowledges a PUT, as strace shows for the releases that programs.py installs.
    SYNC: ClassVar[str]
    REDUNDANCY: ClassVar[str]
    HOST: ClassVar[str] = "127.0.0.1"
    # The number of data directories of each server. In dulse, each is a volume server.
    DISKS: ClassVar[int] = 1

    def __init__(self, name: str, program: str, servers: int, s3: bool = True) -> None:
        self.name, self.program, self.servers, self.s3 = name, program, servers, s3
        self.directory = Path(os.environ["SCRATCH"], name)
        self.processes: list[Process] = []
        # The disks that are mounted below `directory`.
        self.mounts = contextlib.ExitStack()
        # The addresses that receive the load.
        self.s3_address = self.master = self.volume = ""
        # Those of every server, for a load that is spread.
        self.gateways: list[str] = []
        self.masters: list[str] = []
        self.counted_cpu_seconds = 0.0
        # The IP address of each server.
        self.hosts = [self.HOST] * servers
        # For clients, if it serves HTTPS.
        self.tls: ssl.SSLContext | None = None

    @abstractmethod
    def launch(self) -> None:
        """Starts the processes without waiting for them."""

    @abstractmethod
    def form_cluster(self) -> None:
        """Waits until all servers have joined."""

    def prepare(self) -> None:
        self.form_cluster()
        if self.s3:
            self.wait("the bucket exists", lambda: self.client().call("PUT", BUCKET, timeout=10)[0] in (200, 409))
            self.wait("a PUT succeeds", lambda: self.client().call("PUT", f"{BUCKET}/ready", b"ready")[0] == 200)
            self.wait(
                "every gateway serves it",
                lambda: all(client.call("GET", f"{BUCKET}/ready")[0] == 200 for client in self.clients()),
            )

    def client(self) -> S3:
        return S3(self.s3_address, ACCESS_KEY, SECRET_KEY, self.tls)

    def clients(self) -> list[S3]:
        """One for each gateway."""
        return [S3(address, ACCESS_KEY, SECRET_KEY, self.tls) for address in self.gateways]

    def leader(self) -> str | None:
        """For a system whose figures depend on which server leads."""
        return None

    def volume_bytes(self) -> list[int]:
        """The size of each server's volumes. Empty where that is not reported."""
        return []

    def spawn(self, arguments: Sequence[str], env: Mapping[str, str] | None = None) -> None:
        log_path = self.directory / f"{len(self.processes)}.log"
        self.add_process(Process(log_path, [self.program, *arguments], self.environment(env)))

    def add_process(self, process: Process) -> None:
        process.options["cwd"] = self.directory
        process.launch()
        self.processes.append(process)

    def run(self, *arguments: str) -> str:
        """The output of an administrative command."""
        return run(self.program, *arguments, env=self.environment(), limit_s=60)

    def environment(self, extra: Mapping[str, str] | None = None) -> dict[str, str]:
        """Leaves out the caller's settings, proxies and credentials."""
        return {"HOME": str(self.directory), "PATH": os.environ["PATH"], **(extra or {})}

    def wait(self, what: str, probe: Callable[[], object]) -> None:
        wait_until(f"{self.name}: {what}", lambda: self.has_exited() or probe(), READY_LIMIT_S)
        self.require_running()

    def has_exited(self) -> bool:
        return any(process.exit_code is not None for process in self.processes)

    def require_running(self) -> None:
        if self.has_exited():
            raise ScriptError(f"a server of {self.name} exited")

    def log_tails(self) -> str:
        logs = sorted(self.directory.glob("*.log"))
        return "\n".join(f"== {self.name} {log.name}\n{log.read_text(errors='replace')[-1500:]}" for log in logs)

    def stop(self) -> None:
        """Kills the servers and removes their data."""
        for process in self.processes:
            process.kill9()
        self.mounts.close()
        shutil.rmtree(self.directory, ignore_errors=True)

    def cpu_seconds(self) -> float:
        """User and system time of all servers."""
        self.require_running()
        return sum(process_cpu_seconds(process.pid) for process in self.processes)

    def io_bytes(self) -> tuple[int, int]:
        """What the servers have read from disk, with readahead, and what they have written directly or dirtied."""
        return sum(self.io_counters("read_bytes")), sum(self.io_counters("write_bytes"))

    def io_counters(self, name: str) -> list[int]:
        """One counter of /proc/PID/io, for each server."""
        counters = "".join(Path(f"/proc/{process.pid}/io").read_text() for process in self.processes)
        return [int(value) for value in re.findall(rf"^{name}: (\d+)", counters, re.MULTILINE)]

    def reset_peak_memory(self) -> None:
        for process in self.processes:
            process.reset_peak_memory()

    def peak_bytes(self) -> int:
        """The sum of the servers' VmHWM."""
        return sum(process.memory_bytes() for process in self.processes)


@contextlib.contextmanager
def running(store: Store) -> Iterator[Store]:
    store.directory.mkdir(exist_ok=True)
    try:
        store.launch()
        store.prepare()
        yield store
    except ScriptError, OSError:
        say(store.log_tails())
        raise
    finally:
        store.stop()
