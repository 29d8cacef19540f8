"""A site: processes in one network namespace, which run the commands of docs/reference/mirror.md."""

import contextlib
import json
import os
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from dulse_process import MASTER_PORT, S3_PORT, new_secret
from launcher import Process, run
from namespaces import Network
from process import ScriptError
from s3_client import S3
from servers import say

LIMIT_S = 900


class Manual(NamedTuple):
    """The manual's shell blocks, in order."""

    mirror: str
    last_round: str
    server: str
    volume_server: str
    checks: str


PAGE = Path(__file__).parents[3] / "docs/reference/mirror.md"
MANUAL = Manual(*re.findall(r"```sh\s+(.*?)\s+```", PAGE.read_text(), re.S))


class Site:
    """In its commands, /srv stands for a directory of its own."""

    def __init__(self, network: Network, name: str, scratch: Path) -> None:
        self.network, self.name, self.ip = network, name, network.add(name)
        self.master = f"{self.ip}:{MASTER_PORT}"
        self.directory = scratch / name
        self.directory.mkdir()
        self.processes: dict[str, Process] = {}
        self.env = {
            "PATH": f"{scratch}:{os.environ['PATH']}",
            "XDG_STATE_HOME": str(self.directory),
            "DULSE_CLUSTER_SECRET_FILE": str(scratch / "secret"),
            "DULSE_IP": self.ip,
            "NEW_MASTERS": self.master,
        }

    def run(self, script: str) -> str:
        return run(*self._shell(script), env=self.env, limit_s=LIMIT_S)

    def admin(self, words: str) -> str:
        return self.run(f"dulse {words} --master {self.master}")

    def start(self, label: str, command: str) -> None:
        self.processes[label] = Process(self.directory / f"{label}.log", self._shell(f"exec {command}"), self.env)
        self.processes[label].launch()

    def await_lines(self, label: str, word: str, count: int = 1) -> None:
        """Waits until a process has printed `count` lines that begin with `word`."""
        process = self.processes[label]
        process.wait_until(
            f"it prints {word}", lambda: len(re.findall(f"^{word}", process.output(), re.M)) >= count, LIMIT_S
        )

    def kill(self, *labels: str) -> None:
        """All at once, so that none reacts to the loss of another."""
        for label in labels:
            if process := self.processes[label].process:
                process.kill()
        for label in labels:
            self.processes.pop(label).kill9()

    def destroy(self) -> None:
        self.kill(*self.processes)
        shutil.rmtree(self.directory)
        self.directory.mkdir()

    def s3(self) -> S3:
        key = json.loads(self.admin("s3 key list --json").splitlines()[0])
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
    new_secret(scratch / "secret")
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
