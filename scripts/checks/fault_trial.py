"""What every scenario of `disk-faults` runs on: its server, disk, clients, rounds and findings."""

import json
import os
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Protocol

from cut_disk import IMAGE_BYTES, CutDisk
from dulse_process import FidServer
from known_needles import Tally
from launcher import attempt
from process import ScriptError

CLIENT_LIMIT_S = 60


class Client(Protocol):
    def run(self) -> None: ...


class Trial(ExitStack):
    """One scenario's run. Leaving the context kills its servers and releases its disk."""

    def __init__(self, directory: Path, seed: int, rounds: int, clients: int, seconds: float, file_system: str) -> None:
        super().__init__()
        directory.mkdir()
        self.directory, self.seed, self.clients = directory, seed, clients
        self.file_system = file_system
        self.log_path = directory / "server.log"
        self.tally = Tally()
        self._rounds, self._deadline = rounds, time.monotonic() + seconds

    def rounds(self) -> Iterator[int]:
        """A round with findings is the last, and so is one that ends after the deadline."""
        for number in range(self._rounds):
            yield number
            self.tally.count("rounds")
            if self.tally.findings or time.monotonic() > self._deadline:
                return

    def disk(self, size_bytes: int = IMAGE_BYTES) -> CutDisk:
        disk = CutDisk(self.directory, size_bytes, self.file_system)
        self.callback(disk.detach)
        disk.attach()
        return disk

    def server(self, parent: str | Path, flags: Sequence[str]) -> FidServer:
        """It is not started yet. Its log stays off the disk that fails."""
        server = FidServer(Path(parent, "data"), *flags)
        server.log_path = self.log_path
        self.callback(server.kill9)
        return server

    @contextmanager
    def running(self, clients: Sequence[Client], limit_s: float = CLIENT_LIMIT_S) -> Iterator[None]:
        """Runs the clients side by side. Each must end within `limit_s` after the body."""
        threads = [threading.Thread(target=client.run, daemon=True) for client in clients]
        for thread in threads:
            thread.start()
        yield
        for thread in threads:
            thread.join(limit_s)
            if thread.is_alive():
                self.tally.find(f"a client has not ended within {limit_s} s")
                return

    def stop_and_check(self, server: FidServer) -> None:
        """The server must stop cleanly, and `dulse check` must find nothing in its files."""
        if server.stop() != 0:
            self.tally.find("the server did not stop cleanly")
        checked = attempt(os.environ["DULSE"], "check", "--json", server.directory)
        try:
            directory = json.loads(checked.stdout)["directories"][0]
        except (ValueError, LookupError) as error:
            raise ScriptError(f"dulse check: {error!r}: {checked.stdout[:500]}{checked.stderr[:500]}") from error
        for place in (directory, *directory["volumes"]):
            for finding in place["findings"]:
                self.tally.find(f"dulse check: {finding['code']}: {finding['text']}")
        if checked.returncode:
            self.tally.find(f"dulse check exited with {checked.returncode}: {checked.stderr[:500]}")
        self.tally.count("searched by dulse check")
