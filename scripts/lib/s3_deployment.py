"""Three `dulse server` processes and any standalone gateways, each at its own address with default ports."""

import http.client
import json
import os
import random
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self, TypeVar

from cluster import Node
from namespaces import Network
from process import ScriptError
from s3_client import S3
from servers import get_json, say

T = TypeVar("T")
MASTER_PORT, S3_PORT = 9333, 8333
# A follower that keeps up under load is at most this many log entries behind.
MAX_LAG_ENTRIES = 20


def wait_until(what: str, probe: Callable[[], T | None], limit_s: float = 60) -> T:
    """Polls until `probe` returns something true. A failed request counts as not yet."""
    deadline, last = time.monotonic() + limit_s, ""
    while time.monotonic() < deadline:
        try:
            if found := probe():
                return found
            last = ""
        except (OSError, http.client.HTTPException, ScriptError) as error:
            last = f" (last error: {error})"
        time.sleep(0.2)
    raise ScriptError(f"not within {limit_s} s: {what}{last}")


class Host(Node):
    """One process, whose binary can change between starts."""

    def __init__(self, label: str, ip: str, directory: Path, prefix: Sequence[str]) -> None:
        super().__init__(label, "", str(directory), MASTER_PORT, [], ip)
        self.label, self.ip, self.prefix = label, ip, prefix
        self.arguments: list[str] = []

    def run(self, binary: str, *flags: str) -> None:
        self.command = [*self.prefix, binary, *self.arguments, f"--ip={self.ip}", *flags]
        self.start()

    def exit_code(self) -> int | None:
        """None while it runs."""
        process: subprocess.Popen[bytes] | None = self.process
        return process.poll() if process else None


class Deployment:
    """On loopback, or in the namespaces of `network`. Leaving the context kills every process."""

    def __init__(self, binary: str, network: Network | None = None, directory: Path | None = None) -> None:
        self.binary, self.network = binary, network
        self.directory = directory or Path(os.environ["SCRATCH"])
        self.subnet = f"127.{random.randrange(1, 255)}.{random.randrange(255)}"
        secret = self.directory / "secret"
        subprocess.run([binary, "cluster", "new-secret", secret], check=True, capture_output=True)
        self.secret_flag = f"--cluster-secret-file={secret}"
        self.key = ("", "")
        self.hosts: list[Host] = []
        self.servers = [self._add_host(f"s{number}") for number in (1, 2, 3)]
        self.masters = ",".join(server.address for server in self.servers)
        for server in self.servers:
            server.arguments = ["server", f"--dir={server.directory}", f"--peers={self.masters}", self.secret_flag]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        for host in self.hosts:
            host.kill9()
            if kind and os.path.exists(host.log_path):
                say(f"== {host.name}\n{host.log_tail()}")

    def add(self, role: str, label: str) -> Host:
        """A `dulse s3` or `dulse volume` that is not started yet."""
        host = self._add_host(label)
        host.arguments = [role, f"--master={self.masters}", self.secret_flag]
        if role == "volume":
            host.arguments.append(f"--dir={host.directory}")
        return host

    def start(self) -> None:
        """Starts the three servers and waits until each serves S3."""
        for server in self.servers:
            server.run(self.binary)
        self.wait_until_whole()
        keys = wait_until("the first key exists", lambda: self.admin("s3", "keys", "--json"))
        key = json.loads(keys.splitlines()[0])
        self.key = key["access_key"], key["secret_key"]
        for server in self.servers:
            self.wait_for_s3(server)

    def s3(self, host: Host) -> S3:
        return S3(f"{host.ip}:{S3_PORT}", *self.key)

    def wait_for_s3(self, host: Host) -> None:
        wait_until(f"{host.name} serves S3", lambda: self.s3(host).call("GET", "", timeout=10)[0] == 200)

    def admin(self, *words: str) -> str:
        """The output of an administrative command. Raises if it fails."""
        command = [self.binary, *words, f"--master={self.masters}", self.secret_flag]
        done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
        if done.returncode:
            raise ScriptError(f"dulse {' '.join(words)}: {done.stdout[-2000:]}{done.stderr}".strip())
        return done.stdout.strip()

    def leader(self) -> Host:
        return wait_until("a master leads", self._find_leader)

    def make_leader(self, server: Host) -> None:
        """S3 reads the leader's catalog, so this chooses whose catalog a listing shows."""

        def transfer() -> bool:
            if self._find_leader() is not server:
                self.admin("cluster", "masters", "transfer", f"--to={server.address}")
            return self._find_leader() is server

        wait_until(f"{server.name} leads", transfer)

    def wait_until_whole(self, limit_s: float = 60) -> None:
        """Waits until all three masters vote and have caught up, and every volume has its replicas."""
        wait_until("the cluster is whole", self._is_whole, limit_s)

    def _is_whole(self) -> bool:
        if not all(_status(server)["Leader"] for server in self.servers) or not (leader := self._find_leader()):
            return False
        page = get_json(leader.address, "/ui/status.json", timeout=5)
        others = [master for master in page["masters"] if not master["is_this_one"]]
        if len(others) != 2 or not all(map(_keeps_up, others)):
            raise ScriptError(f"the leader sees {others}")
        volumes = get_json(leader.address, "/cluster/health", timeout=5)["volumes"]
        alive = [server for server in page["servers"] if server["is_alive"]]
        return len(alive) >= len(self.servers) and set(volumes) <= {"writable", "full"}

    def _find_leader(self) -> Host | None:
        return next((server for server in self.servers if server.process and _status(server)["IsLeader"]), None)

    def _add_host(self, label: str) -> Host:
        ip = self.network.add(label) if self.network else f"{self.subnet}.{len(self.hosts) + 1}"
        self.hosts.append(Host(label, ip, self.directory / label, self.network.command(label) if self.network else ()))
        return self.hosts[-1]


def _status(server: Host) -> Any:
    return get_json(server.address, "/cluster/status", timeout=5)


def _keeps_up(master: dict[str, Any]) -> bool:
    heard_ms, behind = master.get("heard_ms"), master.get("entries_behind")
    if heard_ms is None or behind is None:
        return False
    return bool(master["role"] == "follower" and heard_ms < 1000 and behind <= MAX_LAG_ENTRIES)
