"""Writes back and evicts a store's files. Other files, and directory entries and inodes, stay cached."""

import contextlib
import ctypes
import os
from pathlib import Path

from results import Round

# Pages that are mapped, or that a socket still refers to, cannot be evicted.
MIN_COLD_SHARE = 0.9


def flush(directory: Path) -> None:
    """Writes back the file system of `directory`."""
    descriptor = os.open(directory, os.O_RDONLY)
    ctypes.CDLL(None).syncfs(descriptor)
    os.close(descriptor)


def evict(directory: Path) -> None:
    """Dirty pages stay, so `flush` after a write."""
    for path in (os.path.join(parent, name) for parent, _, names in os.walk(directory) for name in names):
        if os.path.isfile(path):
            with contextlib.suppress(FileNotFoundError), open(path, "rb", buffering=0) as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def require_cold(result: Round) -> Round:
    """Invalidates a round that a cache served."""
    if not result.errors and (share := result.value("read_per_byte")) < MIN_COLD_SHARE:
        result.errors.append(
            f"only {share:.0%} of the bytes came from disk: the store caches them, or TMPDIR is a tmpfs"
        )
    return result
