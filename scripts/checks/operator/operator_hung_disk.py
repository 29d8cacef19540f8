"""Makes the disk of one process hang: strace holds each thread that writes to a data file or syncs one.

Unlike a frozen file system, this needs no root, and leaves nothing behind that cannot be killed.
"""

from pathlib import Path

from launcher import Process
from seeds import SEED_LIMIT_S

HELD_CALLS = ("pwrite64", "pwritev", "fsync", "fdatasync")


class HungDisk(Process):
    """The disk hangs from `start` until `kill9`."""

    def __init__(self, log_path: Path, pid: int) -> None:
        calls = ",".join(HELD_CALLS)
        delay = f"--inject={calls}:delay_enter={SEED_LIMIT_S}s"
        super().__init__(log_path, ["strace", "--follow-forks", f"--attach={pid}", f"--trace={calls}", delay])

    def is_ready(self) -> bool:
        return "attached" in self.output()

    def holds_a_call(self) -> bool:
        """Until then, the process cannot know that its disk hangs."""
        output = self.output()
        return any(f"{call}(" in output for call in HELD_CALLS)
