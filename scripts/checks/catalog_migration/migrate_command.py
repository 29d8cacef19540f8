"""One run of `dulse s3 catalog migrate`, observed from outside."""

import re
import time
from typing import NamedTuple

from catalog_deployment import CatalogDeployment
from launcher import Process
from process import ScriptError

SILENCE_LIMIT_S = 120
POLL_S = 0.02


class Progress(NamedTuple):
    """A progress line, and when it was read. `stage` is `resuming after`, `copied` or `verified`."""

    stage: str
    rows: int
    time: float


class MigrateCommand(Process):
    """Leaving the context sends SIGKILL if it still runs."""

    def __init__(self, cluster: CatalogDeployment, destination: str, url: str) -> None:
        server, flags = cluster.server, [f"--to={destination}", f"--catalog-url={url}"]
        command = [server.binary, "s3", "catalog", "migrate", *flags, f"--master={server.master}"]
        super().__init__(server.log_path.with_name("migrate.log"), command)
        self.progress: list[Progress] = []
        self.peak_resident_bytes, self._began = 0, time.monotonic()

    def __exit__(self, *_: object) -> None:
        self.kill9()
        self._read_progress()

    def wait_for_copied(self, rows: int) -> None:
        while not any(line.stage == "copied" and line.rows >= rows for line in self.progress):
            if not self._is_running():
                raise self._error(f"exited with {self.exit_code} before it reported {rows} copied rows")

    def wait_for_result(self) -> int:
        """The number of migrated rows."""
        while self._is_running():
            pass
        output = self.output()
        result = re.search(r"^migrated (\d+) rows to .*, digest [0-9a-f]+$", output, re.MULTILINE)
        if self.exit_code or not result:
            raise self._error(f"exited with {self.exit_code}")
        return int(result[1])

    def _is_running(self) -> bool:
        """Samples the peak memory, then pauses. The figure of `wait4` would include this script's memory."""
        has_exited = self.exit_code is not None
        self._read_progress()
        if has_exited:
            return False
        self.peak_resident_bytes = max(self.peak_resident_bytes, self.memory_bytes())
        if time.monotonic() - (self.progress[-1].time if self.progress else self._began) > SILENCE_LIMIT_S:
            raise self._error(f"reported no progress for {SILENCE_LIMIT_S} s")
        time.sleep(POLL_S)
        return True

    def _read_progress(self) -> None:
        lines = re.findall(r"^(resuming after|copied|verified) (\d+) rows", self.output(), re.MULTILINE)
        self.progress += [Progress(stage, int(rows), time.monotonic()) for stage, rows in lines[len(self.progress) :]]

    def _error(self, what: str) -> ScriptError:
        return ScriptError(f"dulse s3 catalog migrate {what}:\n{self.log_tail(20)}")
