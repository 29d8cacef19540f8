"""One dulse process: the command that it should have, the one that it has, and its directory."""

import json
import os
import re
import signal
import socket
import subprocess
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from operator_hung_disk import HungDisk
from operator_slow_disk import SlowDisk

from dulse_process import MASTER_PORT, VOLUME_PORT
from launcher import Process, wait_until
from process import ScriptError

Role = Literal["server", "master", "volume"]
# By the name without dashes. A name in capitals is an environment variable.
Flags = dict[str, str]

DEFAULT_HOST = "127.0.0.1"
CLUSTER_PORT_OFFSET = 10000
START_LIMIT_S = 120
REPAIR_DELAY_S = 2
# Idle masters cost less, a busy machine causes fewer elections, and repairs begin within a step.
MASTER_TIMERS = ["--raft-heartbeat-interval=150ms", "--raft-election-timeout=1s", f"--repair-delay={REPAIR_DELAY_S}s"]
SET_ASIDE = "set-aside"
# The directory in which a move collects its copy.
STAGED = ".dulse-staged"
LOCATION_FLAGS = ("ip", "bind", "advertise", "rack")


@dataclass(frozen=True)
class Identity:
    """What `dulse.json` says."""

    server: str
    cluster: str | None


class Node(Process):
    def __init__(self, name: str, role: Role, flags: Flags, repair_rate: str, root: Path, logs: Path) -> None:
        super().__init__(logs / f"{name}.log")
        self.role, self.repair_rate = role, repair_rate
        # A volume server may be started as `dulse server`, with peers that do not include it.
        self.subcommand = role
        self.intended, self.flags = flags, dict(flags)
        self.directory, self.backup = root / name, root / f"{name}.backup"
        # A volume server uses it if it exists. It is inside the first, so that both are copied or erased together.
        self.second_disk = self.directory / "disk2"
        # With more than one, `dulse server` runs on that many subdirectories instead.
        self.disk_count = 1
        self.disk_type: str | None = None
        self.hung_disk: HungDisk | None = None
        # Takes effect at the next launch.
        self.slow_disk: SlowDisk | None = None
        # Volumes whose files have arrived while it ran. It finds them at its next start.
        self.unopened: set[int] = set()
        self.is_frozen = self.is_draining = False
        self.blocked_port: tuple[str, int] | None = None
        # Every address by which a finding may name it.
        self.known_addresses: set[str] = set()

    def __str__(self) -> str:
        return self.name

    @property
    def has_master(self) -> bool:
        return self.role != "volume"

    @property
    def has_volumes(self) -> bool:
        return self.role != "master"

    @property
    def machine(self) -> str:
        return self.flags.get("ip", self.flags.get("bind", DEFAULT_HOST))

    @property
    def rack(self) -> str:
        return self.flags.get("rack", "")

    @property
    def advertised_host(self) -> str:
        return self.flags.get("advertise", self.machine)

    @property
    def intended_host(self) -> str:
        """What it advertises with its right command."""
        return self.intended.get("advertise", self.intended.get("ip", DEFAULT_HOST))

    @property
    def volume_port(self) -> int:
        return int(self.flags.get("volume-port" if self.role == "server" else "port", VOLUME_PORT))

    @property
    def master_address(self) -> str:
        return f"{self.machine}:{MASTER_PORT}"

    @property
    def volume_address(self) -> str:
        return f"{self.advertised_host}:{self.volume_port}"

    @property
    def client_ports(self) -> list[int]:
        return [MASTER_PORT] * self.has_master + [self.volume_port] * self.has_volumes

    @property
    def advertised_addresses(self) -> set[str]:
        return {f"{self.advertised_host}:{port}" for port in self.client_ports}

    @property
    def master_directory(self) -> Path:
        return self.directory / "master" if self.role == "server" else self.directory

    @property
    def disks(self) -> list[Path]:
        if self.disk_count > 1:
            return [self.directory / f"disk{number}" for number in range(1, self.disk_count + 1)]
        return [self.directory, self.second_disk] if self.second_disk.exists() else [self.directory]

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def is_awake(self) -> bool:
        return self.is_running and not self.is_frozen

    @property
    def is_in_order(self) -> bool:
        """It runs with the right command, and nothing keeps others from it."""
        return self.is_awake and self.flags == self.intended and not (self.blocked_port or self.hung_disk)

    @property
    def has_given_up(self) -> bool:
        """It was started with the right command, and has refused to run."""
        return self.exit_code == 1 and self.flags == self.intended

    def identity(self) -> Identity | None:
        try:
            stored = json.loads((self.directory / "dulse.json").read_bytes())
        except OSError, ValueError:
            return None
        return Identity(stored["server"], stored.get("cluster"))

    def volumes(self) -> list[int]:
        return sorted(int(path.stem) for disk in self.disks for path in disk.glob("*.dat") if path.stem.isdigit())

    def volume_files(self, volume: int) -> list[Path]:
        return [path for disk in self.disks for path in disk.glob(f"{volume}.*")]

    def volume_bytes(self, volume: int) -> int:
        with suppress(FileNotFoundError):
            return sum(path.stat().st_size for path in self.volume_files(volume))
        return 0

    def set_aside(self) -> list[Path]:
        """The directories of the replicas that it has set aside."""
        return [path for disk in self.disks for path in (disk / SET_ASIDE).glob("*")]

    def master_inode(self) -> int | None:
        """Follows a master's directory when it is moved, and differs for a copy or a replacement."""
        try:
            return self.master_directory.stat().st_ino if self.has_master else None
        except FileNotFoundError:
            return None

    def reconfigure(self, flags: Flags) -> None:
        """Changes its right command, from its next launch on."""
        self.intended = self.intended | flags
        self.flags = dict(self.intended)

    def copy_command(self, model: Node) -> None:
        """Gives it the command of another machine, except for the flags that say where it is."""
        shared = {name: value for name, value in model.intended.items() if name not in LOCATION_FLAGS}
        self.subcommand = model.subcommand
        self.intended = {name: value for name, value in self.intended.items() if name in LOCATION_FLAGS}
        self.reconfigure(shared)

    def launch(self) -> None:
        variables = {name: value for name, value in self.flags.items() if name.isupper()}
        flags = [f"--{name}={value}" for name, value in self.flags.items() if name not in variables]
        disk_type = f":{self.disk_type}" if self.disk_type else ""
        command = [os.environ["DULSE"], self.subcommand, *(f"--dir={disk}{disk_type}" for disk in self.disks), *flags]
        command += MASTER_TIMERS if self.subcommand != "volume" else []
        command += [f"--repair-rate={self.repair_rate}"] if self.has_volumes else []
        self.unopened.clear()
        self.known_addresses |= self.advertised_addresses
        with self.log_path.open("a") as log:
            print("$", *(f"{name}={value}" for name, value in variables.items()), *command, file=log, flush=True)
        self.command, self.env = command, base_environment(self.directory.parent) | variables
        if self.slow_disk:
            self.slow_disk.attach(super().launch)
        else:
            super().launch()

    def await_announcement(self) -> None:
        self.wait_until("it prints `ready`", lambda: re.search("^ready$", self.output(), re.MULTILINE), START_LIMIT_S)

    def await_port(self) -> None:
        """Returns once it listens or has exited. With a wrong command it may never be ready."""
        wait_until(
            f"{self} listens or exits",
            lambda: not self.is_running or self.blocked_port or accepts(self.machine, self.client_ports[0]),
            START_LIMIT_S,
        )

    def halt(self, *, is_orderly: bool = True) -> None:
        if self.hung_disk and self.process:
            # Its held writes must never happen.
            self.process.kill()
        self.release_disk()
        if is_orderly and not self.is_frozen:
            self.stop()
        else:
            self.kill9()
        self.is_frozen = False

    def set_frozen(self, is_frozen: bool) -> None:
        if self.process and self.is_running:
            self.process.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)
            self.is_frozen = is_frozen

    def hang_disk(self) -> None:
        self.hung_disk = HungDisk(self.log_path.with_suffix(".strace"), self.pid)
        try:
            self.hung_disk.start()
        except ScriptError:
            self.release_disk()
            if self.is_running:
                raise

    def release_disk(self) -> None:
        if self.hung_disk:
            self.hung_disk.kill9()
            self.hung_disk = None

    def block(self, port: int) -> None:
        self.blocked_port = (self.machine, port)
        _change_rule("add", *self.blocked_port)

    def unblock(self) -> None:
        if self.blocked_port:
            _change_rule("del", *self.blocked_port)
            self.blocked_port = None


def start(*nodes: Node) -> None:
    for node in nodes:
        node.launch()
    for node in nodes:
        node.await_port()


def base_environment(root: Path) -> dict[str, str]:
    """Nothing of the caller's settings, and no default path outside `root`."""
    return {"PATH": os.environ["PATH"], "HOME": str(root), "AWS_EC2_METADATA_DISABLED": "true"}


def accepts(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), timeout=2).close()
    except OSError:
        return False
    return True


def allow_blocking() -> None:
    """Local addresses are routed before any rule applies, unless their table is moved back. Call after `isolate`."""
    subprocess.run(["ip", "-batch", "-"], input=b"rule add pref 100 lookup local\nrule del pref 0\n", check=True)


def _change_rule(verb: str, host: str, port: int) -> None:
    rule = f"pref 10 to {host} ipproto tcp dport {port} prohibit"
    subprocess.run(["ip", "rule", verb, *rule.split()], check=True)
