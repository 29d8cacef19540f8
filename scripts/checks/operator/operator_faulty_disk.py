"""Gives the disks of one process bad sectors, or makes them fail every copy that arrives."""

import errno
import itertools
import os
import re
import time
from collections.abc import Collection
from pathlib import Path

from operator_slow_disk import Call, SlowDisk

from loop_disks import MEDIUM_ERRORS

SECTOR_BYTES = 4096
VOLUME_FILE = re.compile(r"(\d+)\.")
# The faults of a run take them in turn.
ERRORS = itertools.cycle(MEDIUM_ERRORS)


class FaultyDisk(SlowDisk):
    """Works until it is given a fault."""

    CALLS = (*SlowDisk.CALLS, "pread64", "preadv2")

    def __init__(self) -> None:
        super().__init__()
        # The offset of a bad sector, by the inode of its file.
        self._bad_sectors: dict[int, int] = {}
        # The volumes whose files can still be synced. None if all can.
        self._spared: Collection[int] | None = None
        self._error = errno.EIO

    @property
    def is_faulty(self) -> bool:
        return bool(self._bad_sectors) or self._spared is not None

    def wear(self, path: Path, offset: int) -> None:
        self._error = next(ERRORS)
        self._bad_sectors[path.stat().st_ino] = offset - offset % SECTOR_BYTES

    def fail_copies(self, spared: Collection[int]) -> None:
        self._error = next(ERRORS)
        self._spared = spared

    def heal(self) -> None:
        self._bad_sectors, self._spared = {}, None

    def answer(self, call: Call) -> tuple[float, int]:
        try:
            error = self._sync_error(call) if call.name in SlowDisk.CALLS else self._read_error(call)
        except OSError:
            error = 0
        return time.monotonic(), error

    def _sync_error(self, call: Call) -> int:
        spared = self._spared
        volume = VOLUME_FILE.match(Path(os.readlink(call.path)).name)
        return self._error if volume and spared is not None and int(volume[1]) not in spared else 0

    def _read_error(self, call: Call) -> int:
        sector = self._bad_sectors.get(os.stat(call.path).st_ino)
        if sector is None:
            return 0
        # dulse asks with preadv2 for what the page cache has, which has nothing of such a file.
        if call.name == "preadv2":
            return errno.EAGAIN
        return self._error if call.offset < sector + SECTOR_BYTES and sector < call.offset + call.length else 0
