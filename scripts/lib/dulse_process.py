"""One dulse process of any role, and the administrative commands."""

import json
import os
import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from launcher import Word, attempt, environment, output_of, reserve_port, run, wait_until
from process import ScriptError
from s3_endpoints import ACCESS_KEY, SECRET_KEY, Certificates, Endpoint, responds
from servers import can_assign

MASTER_PORT, VOLUME_PORT, S3_PORT = 9333, 8080, 8333


def new_secret(path: Path) -> dict[str, str]:
    """Creates a cluster secret, and returns its setting."""
    run(os.environ["DULSE"], "cluster", "new-secret", path)
    return {"DULSE_CLUSTER_SECRET_FILE": str(path)}


def new_master_keys(path: Path, *names: str) -> dict[str, str]:
    """Creates a key file with the key of SSE-S3 and those named, and returns its setting."""
    for name in ("default", *names):
        run(os.environ["DULSE"], "s3", "master-key", "add", f"--key-file={path}", name)
    return {"DULSE_S3_KEY_FILE": str(path)}


@dataclass(frozen=True)
class Admin:
    binary: str
    masters: str
    settings: Mapping[str, str]

    def __call__(self, *words: Word) -> str:
        """The output of a command that must succeed."""
        return output_of(self.attempt(*words))

    def attempt(self, *words: Word) -> subprocess.CompletedProcess[str]:
        return attempt(self.binary, *words, f"--master={self.masters}", env={**environment(), **self.settings})

    def rows(self, *words: Word) -> list[Any]:
        return [json.loads(line) for line in self(*words, "--json").splitlines()]

    def targets(self) -> list[Any]:
        return self.rows("s3", "target", "list")

    def wait_until_drained(self, limit_s: float = 60) -> None:
        def is_drained() -> bool:
            if busy := [target for target in self.targets() if target["backlog"] or target["state"] != "active"]:
                raise ScriptError(str(busy))
            return True

        wait_until("the queues of all targets are empty", is_drained, limit_s)


class Dulse(Endpoint):
    """Without `ports`, it has the default ones at `ip`, or else free ones on loopback. Its log is beside `directory`.

    `settings` are environment variables, for it and for `admin`. Changes to attributes take effect at the next launch.
    """

    def __init__(
        self,
        directory: Path,
        *flags: str,
        role: str = "server",
        ip: str | None = None,
        ports: Sequence[int] = (),
        settings: Mapping[str, str] = {},
        tls: Certificates | None = None,
    ) -> None:
        ports = ports or ((MASTER_PORT, VOLUME_PORT, S3_PORT) if ip else [reserve_port() for _ in range(3)])
        self.master_port, self.volume_port, s3_port = ports
        super().__init__(directory, s3_port, tls)
        self.binary, self.role, self.flags, self.settings = os.environ["DULSE"], role, list(flags), dict(settings)
        self.ip, self.has_root_key = ip or self.ip, True
        self.base_environment: Callable[[], dict[str, str]] = environment
        # A command that runs the binary, for example in a namespace.
        self.prefix: Sequence[str] = ()

    @property
    def master(self) -> str:
        return f"{self.ip}:{self.master_port}"

    @property
    def volume(self) -> str:
        return f"{self.ip}:{self.volume_port}"

    @property
    def admin(self) -> Admin:
        return Admin(self.binary, self.master, self.settings)

    def launch(self) -> None:
        self.configure()
        super().launch()

    def configure(self) -> None:
        """Derives `command` and `env` from the other attributes."""
        ports = {
            "server": {"master-port": self.master_port, "volume-port": self.volume_port, "s3-port": self.s3_port},
            "master": {"port": self.master_port},
            "volume": {"port": self.volume_port},
            "s3": {"s3-port": self.s3_port},
        }
        flags = [f"--ip={self.ip}", *(f"--{name}={port}" for name, port in ports[self.role].items()), *self.flags]
        if self.role != "s3" and not any(flag.startswith("--dir=") for flag in flags):
            flags.append(f"--dir={self.directory}")
        self.command = [*self.prefix, self.binary, self.role, *flags, *(self.tls.flags if self.tls else ())]
        root_key = {"DULSE_S3_ACCESS_KEY": ACCESS_KEY, "DULSE_S3_SECRET_KEY": SECRET_KEY} if self.has_root_key else {}
        self.env = self.base_environment() | self.settings | root_key

    def has_announced(self) -> bool:
        return bool(re.search("^ready$", self.output(), re.MULTILINE))

    def is_ready(self) -> object:
        return self.has_announced() and (self.role in ("master", "volume") or responds(f"{self.url}/readyz", self.tls))


class FidServer(Dulse):
    """A `dulse server` that is ready once it assigns a fid."""

    def is_ready(self) -> object:
        return can_assign(self.master)
