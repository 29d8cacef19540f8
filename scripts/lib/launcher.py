"""Runs programs, in the foreground or the background, and waits for them."""

import http.client
import os
import re
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from process import STOP_LIMIT_S, TICKS_PER_S, ScriptError
from servers import free_port, say

Word = str | Path
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.02, 0.2
READY_LIMIT_S = 60

_reserved_ports: set[int] = set()


def reserve_port(following: int = 0) -> int:
    """A free port that no other process was given, even one that does not listen yet. Nor were the `following` ones."""
    while True:
        port = int(free_port())
        ports = range(port, port + following + 1)
        if _reserved_ports.isdisjoint(ports):
            _reserved_ports.update(ports)
            return port


def environment() -> dict[str, str]:
    """This process's environment without dulse's settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("DULSE_")}


def attempt(*command: Word, limit_s: float = 600, stdin: str = "", **options: Any) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end, whatever its exit status. `options` are those of `subprocess.run`."""
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=limit_s, **options)


def run(*command: Word, **options: Any) -> str:
    """The output of a command that must succeed."""
    return output_of(attempt(*command, **options))


def output_of(done: subprocess.CompletedProcess[str]) -> str:
    if done.returncode:
        line = " ".join([Path(done.args[0]).name, *map(str, done.args[1:])])
        raise ScriptError(f"{line} exited with {done.returncode}:\n{done.stdout[-2000:]}{done.stderr[-4000:]}".strip())
    return done.stdout.strip()


def wait_until[T](what: str, probe: Callable[[], T | None], limit_s: float = 60) -> T:
    """Polls until `probe` returns something true. A failed request counts as not yet."""
    deadline, pause_s, last = time.monotonic() + limit_s, FIRST_PAUSE_S, ""
    while time.monotonic() < deadline:
        try:
            if found := probe():
                return found
            last = ""
        except (OSError, http.client.HTTPException, ScriptError) as error:
            last = f" (last error: {error})"
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, LONGEST_PAUSE_S)
    raise ScriptError(f"not within {limit_s} s: {what}{last}")


class Process:
    """A program that can be stopped, killed and started again. It runs while the context is open.

    Leaving the context raises if the program has exited by itself, and prints the end of its log after an error.
    """

    def __init__(self, log_path: Path, command: Sequence[Word] = (), env: Mapping[str, str] | None = None) -> None:
        self.name, self.log_path, self.command = log_path.stem, log_path, command
        self.env = environment() if env is None else dict(env)
        # Further arguments of `subprocess.Popen`.
        self.options: dict[str, Any] = {}
        self.process: subprocess.Popen[bytes] | None = None
        self._log_start = 0

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            self.crash()
            return
        self.kill9()
        if issubclass(kind, Exception) and self.log_path.exists():
            say(f"== {self.name}\n{self.log_tail(20)}")

    def launch(self) -> None:
        """Starts it without waiting."""
        self.log_path.parent.mkdir(parents=True, exist_ok=True)
        with self.log_path.open("ab") as log:
            self._log_start = log.tell()
            self.process = subprocess.Popen(
                self.command, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **self.options
            )

    def is_ready(self) -> object:
        return True

    def start(self) -> None:
        """Launches it unless that was done, and waits until it is ready."""
        try:
            if not self.process:
                self.launch()
            self.wait_until("it is ready", self.is_ready)
        except BaseException:
            self.kill9()
            raise

    def wait_until(self, what: str, probe: Callable[[], object], limit_s: float = READY_LIMIT_S) -> None:
        """Fails at once if the program exits."""
        try:
            wait_until(what, lambda: self.exit_code is not None or probe(), limit_s)
        except ScriptError as error:
            raise ScriptError(f"{self.name}: {error}\n{self.log_tail(20)}") from None
        self.require_running()

    def require_running(self) -> None:
        if self.exit_code is not None:
            raise ScriptError(f"{self.name} exited with {self.exit_code}:\n{self.log_tail(20)}")

    def stop(self) -> int | None:
        """Asks it to stop, and waits. Returns its exit code, if it was launched."""
        return self._end(signal.SIGTERM)

    def kill9(self) -> int | None:
        return self._end(signal.SIGKILL)

    def _end(self, number: int) -> int | None:
        process, self.process = self.process, None
        if process is None:
            return None
        process.send_signal(number)
        try:
            return process.wait(timeout=STOP_LIMIT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            raise ScriptError(f"{self.name} did not stop within {STOP_LIMIT_S} s\n{self.log_tail()}") from None

    def crash(self) -> None:
        """Kills it, and raises if it had exited by itself."""
        self.require_running()
        self.kill9()

    @property
    def exit_code(self) -> int | None:
        """Of a program that has exited by itself."""
        return self.process.poll() if self.process else None

    @property
    def pid(self) -> int:
        if not self.process:
            raise ScriptError(f"{self.name} is not running")
        return self.process.pid

    def output(self) -> str:
        """What it has printed since it was last launched."""
        return self.log_path.read_bytes()[self._log_start :].decode(errors="replace")

    def log_tail(self, lines: int = 40) -> str:
        with self.log_path.open(encoding="utf-8", errors="replace") as log:
            return "".join(log.readlines()[-lines:])

    def cpu_seconds(self) -> float:
        """Its user and system time so far."""
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(") ")[2].split()
        return (int(fields[11]) + int(fields[12])) / TICKS_PER_S

    def resident_bytes(self) -> int:
        return self.memory_bytes("VmRSS")

    def memory_bytes(self, field: str = "VmHWM") -> int:
        """A field of /proc/PID/status, by default the peak. Zero if it has exited but was not yet reaped."""
        found = re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())
        return int(found[1]) << 10 if found else 0

    def run_measured(self, limit_s: float) -> tuple[float, int]:
        """Runs the program to its end, and returns its seconds and its peak memory in bytes.

        The memory is polled, because ru_maxrss would include that of this process.
        """
        began, peak_bytes = time.monotonic(), 0
        self.launch()
        try:
            while self.exit_code is None and time.monotonic() < began + limit_s:
                peak_bytes = max(peak_bytes, self.memory_bytes())
                time.sleep(FIRST_PAUSE_S)
        finally:
            code, seconds = self.kill9(), time.monotonic() - began
        if code:
            raise ScriptError(f"{self.name} exited with {code} after {seconds:.0f} s:\n{self.log_tail(20)}")
        return seconds, peak_bytes

    def reset_peak_memory(self) -> None:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")
