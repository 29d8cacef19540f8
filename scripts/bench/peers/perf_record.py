"""Samples a store's processes with perf."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

from store import Store

from process import ScriptError

# perf may exit without a message if a thread ends while it attaches, as the spare threads of a pool do after a round.
MAX_ATTEMPTS = 30


@contextlib.contextmanager
def profiled(store: Store, output: Path) -> Iterator[None]:
    pids, log = ",".join(str(process.pid) for process in store.processes), store.directory / "perf-output"
    # perf starts cat once it is recording, and stops when cat exits.
    command = ["perf", "record", "-F", "4999", "-o", str(output), "-p", pids, "--", "cat"]
    for _ in range(MAX_ATTEMPTS):
        with (
            log.open("wb") as errors,
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, bufsize=0) as perf,
        ):
            assert perf.stdin and perf.stdout
            with contextlib.suppress(BrokenPipeError):
                perf.stdin.write(b"\n")
            if perf.stdout.readline():
                yield
                return
        output.unlink(missing_ok=True)
    raise ScriptError(f"perf record failed {MAX_ATTEMPTS} times, last with {perf.returncode}:\n{log.read_text()}")
