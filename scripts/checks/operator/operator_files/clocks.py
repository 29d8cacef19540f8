"""The clocks of a site's processes, which a preloaded library steps. The machine's own clock never changes."""

import os
import platform
import struct
import time
from pathlib import Path

from launcher import run
from process import ScriptError

# A server deletes no expired file in its machine's first hour.
UPTIME_S = 3600


def _library() -> Path:
    return Path(os.environ["SCRATCH"]) / "clocks.so"


def build_clock_library() -> None:
    if platform.machine() != "x86_64":
        raise ScriptError("histories of files step clocks, which needs x86-64: choose another kind with --only")
    run("cc", "-O2", "-shared", "-fPIC", "-o", _library(), Path(__file__).with_suffix(".c"))


class Clocks:
    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self._directory = directory
        self.passed_s = 0
        self.advance(UPTIME_S)

    def now(self) -> float:
        """The Unix time of a process whose clock is right."""
        return time.time() + self.passed_s

    def variables_for(self, process: str) -> dict[str, str]:
        """The environment of a process, whose clock is right at first."""
        self.set_error(process, 0)
        return {
            "LD_PRELOAD": str(_library()),
            "CLOCK_PASSED_FILE": str(self._directory / "passed"),
            "CLOCK_ERROR_FILE": str(self._directory / f"{process}.error"),
        }

    def advance(self, seconds: int) -> None:
        """Lets time pass for all processes at the same instant."""
        self.passed_s += seconds
        self._write("passed", self.passed_s)

    def set_error(self, process: str, seconds: int) -> None:
        self._write(f"{process}.error", seconds)

    def _write(self, name: str, seconds: int) -> None:
        path = self._directory / name
        path.touch()
        # Processes have mapped the file, so it must not be truncated.
        with path.open("r+b") as file:
            file.write(struct.pack("q", seconds))
