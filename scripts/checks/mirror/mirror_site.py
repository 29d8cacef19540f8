"""A site: processes in one network namespace, which run the commands of docs/mirror.md."""

import contextlib
import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from namespaces import Network
from process import ScriptError
from s3_client import S3
from s3_deployment import MASTER_PORT, S3_PORT, wait_until
from servers import say

LIMIT_S = 900


class Manual(NamedTuple):
    """The manual's shell blocks, in order."""

    mirror: str
    last_round: str
    server: str
    volume_server: str
    checks: str


MANUAL = Manual(*re.findall(r"```sh\s+(.*?)\s+```", (Path(__file__).parents[3] / "docs/mirror.md").read_text(), re.S))


class Site:
    """In its commands, /srv stands for a directory of its own."""

    def __init__(self, network: Network, name: str, scratch: Path) -> None:
        self.network, self.name, self.ip = network, name, network.add(name)
        self.master = f"{self.ip}:{MASTER_PORT}"
        self.directory = scratch / name
        self.directory.mkdir()
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.env = {
            "PATH": f"{scratch}:{os.environ['PATH']}",
            "XDG_STATE_HOME": str(self.directory),
            "DULSE_CLUSTER_SECRET_FILE": str(scratch / "secret"),
            "DULSE_IP": self.ip,
            "NEW_MASTERS": self.master,
        }

    def run(self, script: str) -> str:
        done = subprocess.run(
            self._shell(script), env=self.env, capture_output=True, text=True, timeout=LIMIT_S, check=False
        )
        if done.returncode:
            raise ScriptError(f"{script}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
        return done.stdout.strip()

    def admin(self, words: str) -> str:
        return self.run(f"dulse {words} --master {self.master}")

    def start(self, label: str, command: str) -> None:
        with (self.directory / f"{label}.log").open("wb") as log:
            shell = self._shell(f"exec {command}")
            self.processes[label] = subprocess.Popen(shell, env=self.env, stdout=log, stderr=log)

    def await_lines(self, label: str, word: str, count: int = 1) -> None:
        """Waits until a process has printed `count` lines that begin with `word`."""
        process = self.processes[label]

        def has_printed() -> bool:
            return len(re.findall(f"^{word}", self.log(label), re.M)) >= count or process.poll() is not None

        wait_until(f"the {label} prints {word}", has_printed, LIMIT_S)
        if process.poll() is not None:
            raise ScriptError(f"the {label} exited with {process.returncode}")

    def log(self, label: str) -> str:
        return (self.directory / f"{label}.log").read_text()

    def kill(self, *labels: str) -> None:
        for label in labels:
            self.processes[label].kill()
        for label in labels:
            self.processes.pop(label).wait()

    def destroy(self) -> None:
        self.kill(*self.processes)
        shutil.rmtree(self.directory)
        self.directory.mkdir()

    def s3(self) -> S3:
        key = json.loads(self.admin("s3 keys --json").splitlines()[0])
        return S3(f"{self.ip}:{S3_PORT}", key["access_key"], key["secret_key"])

    def manifest(self, name: str = "backup.json") -> Any:
        return json.loads((self.directory / "mirror" / name).read_text())["backup"]

    def _shell(self, script: str) -> list[str]:
        script = script.replace("/srv", shlex.quote(str(self.directory)))
        return [*self.network.command(self.name), "env", "-C", str(self.directory), "sh", "-ec", script]


@contextlib.contextmanager
def two_sites() -> Iterator[tuple[Site, Site]]:
    """Two empty sites with one cluster secret. The calling thread reaches both from a third namespace."""
    scratch = Path(os.environ["SCRATCH"])
    (scratch / "dulse").symlink_to(os.environ["DULSE"])
    subprocess.run([scratch / "dulse", "cluster", "new-secret", scratch / "secret"], check=True, capture_output=True)
    with contextlib.closing(Network()) as network:
        first, second = Site(network, "first", scratch), Site(network, "second", scratch)
        first.env["OLD_MASTERS"], second.env["OLD_MASTERS"] = second.master, first.master
        network.add("client")
        network.enter("client")
        try:
            yield first, second
        except ScriptError:
            for log in sorted(scratch.glob("*/*.log")):
                say(f"== {log.relative_to(scratch)}\n{log.read_text()[-2000:]}")
            raise
        finally:
            first.destroy()
            second.destroy()
