"""Makes the disk of one process slow: a seccomp filter holds each sync for as long as such a disk would take.

As with a page cache, writes return at once, and a sync pays for what its file has grown by. Syncs share the disk, so a
small one waits behind a large one. Unlike a throttled block device this needs no root, and unlike strace it slows no
other system call. `operator_faulty_disk` uses the same filter.
"""

import ctypes
import fcntl
import heapq
import os
import platform
import select
import struct
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass

from process import ScriptError

SYSTEM_CALLS = {
    "x86_64": {"seccomp": 317, "fsync": 74, "fdatasync": 75, "pread64": 17, "preadv2": 327},
    "aarch64": {"seccomp": 277, "fsync": 82, "fdatasync": 83, "pread64": 67, "preadv2": 286},
}
# From linux/prctl.h, linux/filter.h and linux/seccomp.h.
PR_SET_NO_NEW_PRIVS = 38
BPF_LOAD_WORD = 0x20
BPF_JUMP_IF_EQUAL = 0x15
BPF_RETURN = 0x06
SET_MODE_FILTER = 1
FILTER_FLAG_NEW_LISTENER = 8
USER_NOTIF_FLAG_CONTINUE = 1
RET_ALLOW = 0x7FFF0000
RET_USER_NOTIF = 0x7FC00000
IOCTL_NOTIF_RECV = 0xC0502100
IOCTL_NOTIF_SEND = 0xC0182101
# Of `seccomp_notif`: its id, the thread, the call's number, and its first, third and fourth argument.
NOTIFICATION = struct.Struct("=QI4xi12xQ8xQQ16x")
RESPONSE = struct.Struct("=QqiI")
BLOCK_BYTES = 512


@dataclass(frozen=True)
class Speed:
    bytes_per_s: float
    latency_s: float

    def __str__(self) -> str:
        return f"{self.bytes_per_s / 2**20:g} MiB/s and {self.latency_s:g} s a sync"


@dataclass(frozen=True)
class Call:
    name: str
    # Of the call's descriptor, in /proc.
    path: str
    # These two are meaningful only for pread64.
    length: int
    offset: int


class SlowDisk:
    """Holds no sync until it is given a speed, or is occupied."""

    CALLS: tuple[str, ...] = ("fsync", "fdatasync")

    def __init__(self) -> None:
        self._speed: Speed | None = None
        self._busy_until = 0.0
        # When the last of the syncs that have begun ends. A change of speed does not shorten them.
        self.held_until = 0.0
        # By inode.
        self._synced_bytes: dict[int, int] = {}

    def attach(self, launch: Callable[[], None]) -> None:
        """Puts the process that `launch` starts on this disk."""
        # A filter binds the thread that installs it, and that thread's children.
        with ThreadPoolExecutor(1) as launcher:
            listener = launcher.submit(_install_filter, self.CALLS).result()
            threading.Thread(target=self._serve, args=(listener,), daemon=True).start()
            launcher.submit(launch).result()

    def occupy(self, duration_s: float) -> None:
        """As if another program had synced much data."""
        self._busy_until = max(self._busy_until, time.monotonic()) + duration_s

    def set_speed(self, speed: Speed | None) -> None:
        self._speed = speed
        self._busy_until = 0.0

    def _serve(self, listener: int) -> None:
        """Returns when the process has ended."""
        held: list[tuple[float, int, int]] = []
        names = {number: name for name, number in SYSTEM_CALLS[platform.machine()].items()}
        poller = select.poll()
        poller.register(listener, select.POLLIN)
        while True:
            events = poller.poll(max(0, held[0][0] - time.monotonic()) * 1000 if held else None)
            if events and not events[0][1] & select.POLLIN:
                os.close(listener)
                return
            # A signal withdraws a held call, which its thread then repeats.
            with suppress(FileNotFoundError, InterruptedError):
                if events:
                    notification = bytearray(NOTIFICATION.size)
                    fcntl.ioctl(listener, IOCTL_NOTIF_RECV, notification)
                    ticket, thread, number, descriptor, length, offset = NOTIFICATION.unpack(notification)
                    end, error = self.answer(Call(names[number], f"/proc/{thread}/fd/{descriptor}", length, offset))
                    self.held_until = max(self.held_until, end)
                    heapq.heappush(held, (end, ticket, error))
                while held and held[0][0] <= time.monotonic():
                    _, ticket, error = heapq.heappop(held)
                    response = RESPONSE.pack(ticket, 0, -error, 0 if error else USER_NOTIF_FLAG_CONTINUE)
                    fcntl.ioctl(listener, IOCTL_NOTIF_SEND, response)

    def answer(self, call: Call) -> tuple[float, int]:
        """When the call goes on, and the error number with which it fails instead, or 0."""
        return self._end_of_sync(call.path), 0

    def _end_of_sync(self, path: str) -> float:
        now = time.monotonic()
        speed = self._speed
        try:
            stat = os.stat(path)
        except OSError:
            return now
        size_bytes = stat.st_blocks * BLOCK_BYTES
        dirty_bytes = max(0, size_bytes - self._synced_bytes.get(stat.st_ino, 0))
        self._synced_bytes[stat.st_ino] = size_bytes
        if speed is None:
            return max(now, self._busy_until)
        self._busy_until = max(now, self._busy_until) + dirty_bytes / speed.bytes_per_s
        return self._busy_until + speed.latency_s


def _install_filter(calls: tuple[str, ...]) -> int:
    """Returns the descriptor on which these calls of this thread and its children arrive."""
    if platform.machine() not in SYSTEM_CALLS:
        raise ScriptError(f"slow disks need one of {', '.join(SYSTEM_CALLS)}, not {platform.machine()}")
    numbers = SYSTEM_CALLS[platform.machine()]
    seccomp = numbers["seccomp"]
    instructions = [
        (BPF_LOAD_WORD, 0, 0, 0),
        *((BPF_JUMP_IF_EQUAL, len(calls) - index, 0, numbers[name]) for index, name in enumerate(calls)),
        (BPF_RETURN, 0, 0, RET_ALLOW),
        (BPF_RETURN, 0, 0, RET_USER_NOTIF),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *each) for each in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    listener: int = libc.syscall(*map(ctypes.c_long, (seccomp, SET_MODE_FILTER, FILTER_FLAG_NEW_LISTENER)), program)
    if listener < 0:
        raise ScriptError(f"cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}; Linux 5.8 is needed")
    return listener
