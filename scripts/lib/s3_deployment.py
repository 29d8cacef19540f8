"""Three `dulse server` processes and any standalone gateways, each at its own address with the same ports."""

import contextlib
import os
import random
import signal
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from dulse_process import Admin, Dulse, new_secret
from launcher import wait_until
from namespaces import Network
from process import ScriptError
from servers import get_json

# A follower that keeps up under load is at most this many log entries behind.
MAX_LAG_ENTRIES = 20


class Deployment(contextlib.ExitStack):
    """On loopback, or in the namespaces of `network`. Leaving the context kills every process."""

    def __init__(
        self,
        binary: str | None = None,
        network: Network | None = None,
        directory: Path | None = None,
        subnet: str | None = None,
        ports: Sequence[int] = (),
    ) -> None:
        super().__init__()
        self.binary = self.first_binary = binary or os.environ["DULSE"]
        self.network, self.directory = network, directory or Path(os.environ["SCRATCH"])
        self.subnet, self.ports = subnet or f"127.{random.randrange(1, 255)}.{random.randrange(255)}", ports
        self.settings = new_secret(self.directory / "secret")
        self.key = ("", "")
        self.hosts: list[Dulse] = []
        self.servers = [self.add("server", f"s{number}") for number in (1, 2, 3)]
        self.masters = ",".join(server.master for server in self.servers)
        for server in self.servers:
            server.flags.append(f"--peers={self.masters}")

    @property
    def admin(self) -> Admin:
        return Admin(self.binary, self.masters, self.settings)

    def add(self, role: str, name: str) -> Dulse:
        """A process that is not launched yet."""
        ip = self.network.add(name) if self.network else f"{self.subnet}.{len(self.hosts) + 1}"
        flags = [] if role == "server" else [f"--master={self.masters}"]
        host = Dulse(self.directory / name, *flags, role=role, ip=ip, ports=self.ports, settings=self.settings)
        host.binary, host.has_root_key, host.key = self.binary, False, self.key
        host.prefix = self.network.command(name) if self.network else ()
        self.hosts.append(self.push(host))
        return host

    def start(self) -> None:
        """Starts the three servers and waits until each serves S3."""
        for server in self.servers:
            server.launch()
        self.wait_until_whole()
        key = wait_until("the first key exists", lambda: self.admin.rows("s3", "key", "list"))[0]
        self.key = key["access_key"], key["secret_key"]
        for host in self.hosts:
            host.key = self.key
        for server in self.servers:
            server.wait_for_s3()

    @contextlib.contextmanager
    def stopped(self, host: Dulse) -> Iterator[None]:
        """Stops a process for an upgrade, as docs/reference/upgrades.md says. The body launches it again."""
        maintenance = ("cluster", "maintenance", host.volume)
        if has_volumes := host.role != "s3":
            self.admin("cluster", "prepare-stop", host.volume, "--timeout=5m")
            # On a busy machine, a restart can take longer than the repair delay.
            wait_until("the maintenance begins", lambda: self.admin(*maintenance, "--for=10m"))
        host.stop()
        yield
        if has_volumes:
            self.wait_until_joined(host)
        self.wait_until_whole()
        if has_volumes:
            # An open window could hold back a move that a check is to find.
            wait_until("the maintenance ends", lambda: self.admin(*maintenance, "--for=0s"))

    def finalize_upgrade(self) -> str:
        """Returns the command's output. Raises unless every master is then at its highest feature level."""
        output = wait_until("the upgrade is finalized", lambda: self.admin("cluster", "finalize-upgrade"))
        views = [get_json(server.master, "/cluster/health") for server in self.servers]
        levels = [view["feature_level"] for view in views]
        notices = [notice["code"] for view in views for notice in view.get("notices", ())]
        if len(set(levels)) > 1 or "UPGRADE_NOT_FINALIZED" in notices:
            raise ScriptError(f"after finalize-upgrade, the masters are at the levels {levels}, with {notices}")
        return output

    def has_joined(self, host: Dulse) -> bool:
        servers = get_json(self.leader().master, "/ui/status.json")["servers"]
        return any(server["is_alive"] and server["url"] == host.volume for server in servers)

    def wait_until_joined(self, host: Dulse) -> None:
        host.wait_until("it has joined", lambda: get_json(host.volume, "/status", timeout=5) and self.has_joined(host))

    def leader(self) -> Dulse:
        return wait_until("a master leads", self._find_leader)

    def make_leader(self, server: Dulse) -> None:
        """S3 reads the leader's catalog, so this chooses whose catalog a listing shows."""

        def transfer() -> bool:
            if self._find_leader() is not server:
                self.admin("cluster", "masters", "transfer", f"--to={server.master}")
            return self._find_leader() is server

        wait_until(f"{server.name} leads", transfer)

    def force_election(self) -> None:
        """Pauses the leader's process until the other two servers have elected one of them."""
        leader = self.leader()
        others = [server for server in self.servers if server is not leader]
        os.kill(leader.pid, signal.SIGSTOP)
        try:
            wait_until("another server leads", lambda: any(_status(server)["IsLeader"] for server in others))
        finally:
            os.kill(leader.pid, signal.SIGCONT)
        self.wait_until_whole()

    def wait_until_whole(self, limit_s: float = 60) -> None:
        """Waits until all three masters vote and have caught up, and every volume has its replicas."""
        wait_until("the cluster is whole", self._is_whole, limit_s)

    def _is_whole(self) -> bool:
        if not all(_status(server)["Leader"] for server in self.servers) or not (leader := self._find_leader()):
            return False
        page = get_json(leader.master, "/ui/status.json", timeout=5)
        others = [master for master in page["masters"] if not master["is_this_one"]]
        if len(others) != 2 or not all(map(_keeps_up, others)):
            raise ScriptError(f"the leader sees {others}")
        volumes = get_json(leader.master, "/cluster/health", timeout=5)["volumes"]
        alive = [server for server in page["servers"] if server["is_alive"]]
        return len(alive) >= len(self.servers) and set(volumes) <= {"writable", "full"}

    def _find_leader(self) -> Dulse | None:
        return next((server for server in self.servers if server.process and _status(server)["IsLeader"]), None)


def _status(server: Dulse) -> Any:
    return get_json(server.master, "/cluster/status", timeout=5)


def _keeps_up(master: dict[str, Any]) -> bool:
    heard_ms, behind = master.get("heard_ms"), master.get("entries_behind")
    if heard_ms is None or behind is None:
        return False
    return bool(master["role"] == "follower" and heard_ms < 1000 and behind <= MAX_LAG_ENTRIES)
