"""An empty dulse server, and measured commands that copy into it."""

import contextlib
import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from process import ScriptError
from s3_server import ACCESS_KEY, s3_server, start

LIMIT_S = 3600
POLL_S = 0.05


class Measured(NamedTuple):
    seconds: float
    peak_mib: float
    output: str


@dataclass
class Destination:
    directory: Path
    address: str
    import_command: list[str]

    def measure(self, command: Sequence[str], env: Mapping[str, str] | None = None) -> Measured:
        """GNU time gives the peak: that of a direct child would include this process's own."""
        peak = self.directory / "peak"
        timed = ["time", "--format=%M", f"--output={peak}", "timeout", "--foreground", str(LIMIT_S), *command]
        os.sync()
        started = time.monotonic()
        done = subprocess.run(timed, env=env, capture_output=True, text=True, check=False)
        if done.returncode:
            raise ScriptError(f"{command[0]} exited with {done.returncode}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
        return Measured(time.monotonic() - started, int(peak.read_text()) / 1024, done.stdout)

    def run_import(self, *arguments: str) -> tuple[Measured, dict[str, int]]:
        measured = self.measure([*self.import_command, *arguments])
        counts = json.loads(measured.output.splitlines()[-1])
        print(
            "import", *arguments, f"took {measured.seconds:.1f} s and {measured.peak_mib:.0f} MiB: {counts}", flush=True
        )
        return measured, counts

    def kill_import(self, moment: str, has_come: Callable[[], bool]) -> None:
        deadline = time.monotonic() + LIMIT_S
        with subprocess.Popen(self.import_command, stdout=subprocess.DEVNULL) as process:
            try:
                while not has_come() and process.poll() is None and time.monotonic() < deadline:
                    time.sleep(POLL_S)
                if process.poll() is not None or time.monotonic() >= deadline:
                    raise ScriptError(f"the import could not be killed {moment}")
            finally:
                process.kill()
        print(f"killed the import {moment}", flush=True)


@contextlib.contextmanager
def empty_dulse(directory: Path, source: str) -> Iterator[Destination]:
    """It has the same access key as the source. Its data is deleted afterwards."""
    server, s3 = s3_server("dulse", str(directory))
    command = [os.environ["DULSE"], "s3", "import", f"http://{source}", f"--master={server.master}", "--json"]
    command += [f"--source-access-key={ACCESS_KEY}", f"--source-secret-key-file={directory / 'secret'}"]
    try:
        start(server)
        yield Destination(directory, s3.address, command)
    finally:
        if server.process:
            server.process.kill()
            server.process.wait()
        shutil.rmtree(directory)
