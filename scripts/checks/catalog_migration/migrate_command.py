"""One run of `dulse s3 catalog migrate`, observed from outside."""

import contextlib
import re
import subprocess
import threading
import time
from pathlib import Path
from typing import NamedTuple, Self

from catalog_deployment import CatalogDeployment, environment
from process import ScriptError

SILENCE_LIMIT_S = 120
POLL_S = 0.02


class Progress(NamedTuple):
    """A progress line, and when it was read. `stage` is `resuming after`, `copied` or `verified`."""

    stage: str
    rows: int
    time: float


class MigrateCommand:
    """Leaving the context sends SIGKILL if it still runs."""

    def __init__(self, cluster: CatalogDeployment, destination: str, url: str) -> None:
        command = [cluster.binary, "s3", "catalog", "migrate", f"--to={destination}"]
        command += [f"--catalog-url={url}", f"--master={cluster.master}"]
        self.progress: list[Progress] = []
        self.peak_resident_bytes = 0
        self._began = time.monotonic()
        self._stderr: list[str] = []
        self._process = subprocess.Popen(
            command, env=environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        self._reader = threading.Thread(target=self._read_stderr)
        self._reader.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait()
        self._reader.join()

    def wait_for_copied(self, rows: int) -> None:
        while not any(line.stage == "copied" and line.rows >= rows for line in self.progress):
            if not self._is_running():
                raise self._error(f"exited with {self._process.returncode} before it reported {rows} copied rows")

    def wait_for_result(self) -> int:
        """The number of migrated rows."""
        while self._is_running():
            pass
        self._reader.join()
        output = self._process.stdout.read() if self._process.stdout else ""
        result = re.search(r"^migrated (\d+) rows to .*, digest [0-9a-f]+$", output, re.MULTILINE)
        if self._process.returncode or not result:
            raise self._error(f"exited with {self._process.returncode} and printed {output!r}")
        return int(result[1])

    def _is_running(self) -> bool:
        """Samples the peak memory, then pauses. The figure of `wait4` would include this script's memory."""
        if self._process.poll() is not None:
            return False
        with contextlib.suppress(ProcessLookupError):
            if peak := re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{self._process.pid}/status").read_text()):
                self.peak_resident_bytes = int(peak[1]) << 10
        if time.monotonic() - (self.progress[-1].time if self.progress else self._began) > SILENCE_LIMIT_S:
            raise self._error(f"reported no progress for {SILENCE_LIMIT_S} s")
        time.sleep(POLL_S)
        return True

    def _read_stderr(self) -> None:
        for line in self._process.stderr or ():
            self._stderr.append(line)
            if found := re.match(r"(resuming after|copied|verified) (\d+) rows", line):
                self.progress.append(Progress(found[1], int(found[2]), time.monotonic()))

    def _error(self, what: str) -> ScriptError:
        self._reader.join(1)
        return ScriptError(f"dulse s3 catalog migrate {what}:\n{''.join(self._stderr[-20:])}")
