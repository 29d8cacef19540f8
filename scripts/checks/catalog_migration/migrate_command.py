"""One run of `dulse s3 catalog migrate`, which can be killed at any of its progress lines.

The last steps take milliseconds, and some do not involve the database, so a slow connection would not hold them all.
Instead the kernel stops the command whenever it writes to standard error, until this script has read the line.
"""

import fcntl
import os
import re
import select
import signal
import subprocess
from typing import NamedTuple

from row_digest import RowDigest

from dulse_process import Dulse
from launcher import Process
from process import ScriptError

SILENCE_LIMIT_S = 300
PIPE_BYTES = 1 << 20
# The line of each step, in their order.
LINES = {
    "resume": r"resuming after (\d+) rows",
    "copy": r"copied (\d+) rows",
    "verify": r"verified (\d+) rows",
    "catch-up": r"caught up with (\d+) changes?",
    "pause": "writes are paused",
    "retire": "the source is retired",
    "activate": "the target is current, and writes go on",
}


class Progress(NamedTuple):
    step: str
    rows: int


class MigrateCommand(Process):
    def __init__(self, server: Dulse, destination: str, url: str) -> None:
        flags = [f"--to={destination}", f"--catalog-url={url}", f"--master={server.master}"]
        super().__init__(server.log_path.with_name("migrate.log"), [server.binary, "s3", "catalog", "migrate", *flags])
        self.progress: list[Progress] = []
        self.peak_resident_bytes = 0

    @property
    def steps(self) -> list[str]:
        return [line.step for line in self.progress]

    def run(self, kill_at: str | None = None) -> None:
        """Raises unless it is killed at that step's first line, or succeeds if there is no such step."""
        self.log_path.write_bytes(b"")
        with (
            self.log_path.open("ab", buffering=0) as log,
            subprocess.Popen(self.command, env=self.env, stdout=log, stderr=subprocess.PIPE) as self.process,
        ):
            assert self.process.stderr
            pipe = self.process.stderr.fileno()
            try:
                self._stop_at_writes(pipe)
                while chunk := self._read_when_stopped(pipe):
                    log.write(chunk)
                    self._read_progress()
                    if kill_at in self.steps:
                        return
                    os.kill(self.pid, signal.SIGCONT)
            finally:
                code = self.kill9()
        if code or kill_at:
            raise self._error(f"exited with {code}" + (f" before the step {kill_at}" if kill_at else ""))

    def result(self) -> RowDigest:
        found = re.search(r"^migrated (\d+) rows to .*, digest ([0-9a-f]+)$", self.output(), re.MULTILINE)
        if not found:
            raise self._error("printed no digest")
        return RowDigest(int(found[1]), found[2])

    def _stop_at_writes(self, pipe: int) -> None:
        fcntl.fcntl(pipe, fcntl.F_SETOWN, self.pid)
        fcntl.fcntl(pipe, fcntl.F_SETSIG, signal.SIGSTOP)
        fcntl.fcntl(pipe, fcntl.F_SETFL, os.O_ASYNC)
        # It may have written something already.
        if select.select([pipe], [], [], 0)[0]:
            os.kill(self.pid, signal.SIGSTOP)

    def _read_when_stopped(self, pipe: int) -> bytes:
        """Empty once it has exited. Samples the peak memory, since that of `wait4` would include this script's."""
        if not select.select([pipe], [], [], SILENCE_LIMIT_S)[0]:
            raise self._error(f"reported no progress for {SILENCE_LIMIT_S} s")
        os.waitid(os.P_PID, self.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        self.peak_resident_bytes = max(self.peak_resident_bytes, self.memory_bytes())
        return os.read(pipe, PIPE_BYTES)

    def _read_progress(self) -> None:
        self.progress = []
        for line in self.output().splitlines():
            for step, pattern in LINES.items():
                if found := re.match(pattern, line):
                    self.progress.append(Progress(step, int(found[1]) if found.groups() else 0))

    def _error(self, what: str) -> ScriptError:
        return ScriptError(f"dulse s3 catalog migrate {what}:\n{self.log_tail(20)}")
