"""File systems on loop devices, and slow ones, whose device is a FUSE file. They need root, and `isolate`."""

import contextlib
import functools
import os
import struct
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from launcher import Process, run

LATENCY_MS = 8


@dataclass(frozen=True)
class SlowDisk:
    """Has no delays at first, so that a store is set up quickly. Writes are never delayed, as if they were cached."""

    device: str
    delays: Path

    def set_delays(self, read_ms: int = 0, flush_ms: int = 0) -> None:
        # The file is mapped, so it must not be truncated.
        with self.delays.open("r+b") as file:
            file.write(struct.pack("II", read_ms * 1000, flush_ms * 1000))

    def reads(self) -> int:
        """The read requests that the device has completed."""
        return int(Path("/sys/block", Path(self.device).name, "stat").read_text().split()[0])


@contextlib.contextmanager
def plain_disk(mount_point: Path, size_bytes: int) -> Iterator[None]:
    """An empty ext4, whose syncs do not reach the disk below it."""
    with _image(size_bytes) as image, _mounted(image, mount_point, "loop,nobarrier"):
        yield


@contextlib.contextmanager
def slow_disk(
    mount_point: Path, size_bytes: int, has_journal: bool = True, content: Path | None = None
) -> Iterator[SlowDisk]:
    """An ext4 with a copy of the directory `content`.

    Without a journal, every sync is one flush of the device. With one, a sync that changes metadata is two.
    """
    options = [*([] if has_journal else ["-O", "^has_journal"]), *(["-d", str(content)] if content else [])]
    with _image(size_bytes, *options) as image, contextlib.ExitStack() as stack:
        delays, file = image.with_name("delays"), image.with_name("file")
        delays.write_bytes(struct.pack("II", 0, 0))
        file.touch()
        daemon = Process(image.with_name("fuse.log"), [_daemon_program(), image, delays, file])
        # Ctrl-C must not stop it before the file system above it is unmounted.
        daemon.options["start_new_session"] = True
        daemon.launch()
        stack.callback(daemon.kill9)
        daemon.wait_until("it is mounted", lambda: file.stat().st_size)
        stack.callback(run, "umount", "--lazy", file)
        # Without direct I/O, the device would serve one request at a time, and the FUSE file would be cached.
        device = run("losetup", "--find", "--show", "--direct-io=on", file)
        try:
            stack.enter_context(_mounted(Path(device), mount_point))
        finally:
            # The kernel defers this until the device is unmounted.
            run("losetup", "--detach", device)
        yield SlowDisk(device, delays)


@contextlib.contextmanager
def _image(size_bytes: int, *options: str) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir=os.environ["SCRATCH"]) as directory:
        image = Path(directory, "image")
        with image.open("wb") as file:
            file.truncate(size_bytes)
        # A new sparse file reads as zeros, so the kernel need not clear the inode tables during a measurement.
        run("mkfs.ext4", "-q", "-E", "assume_storage_prezeroed=1", *options, image)
        yield image


@contextlib.contextmanager
def _mounted(source: Path, mount_point: Path, options: str = "defaults") -> Iterator[None]:
    mount_point.mkdir(parents=True, exist_ok=True)
    run("mount", "-t", "ext4", "-o", options, source, mount_point)
    try:
        yield
    finally:
        run("umount", mount_point)


@functools.cache
def _daemon_program() -> Path:
    program = Path(os.environ["SCRATCH"], "slow_disk")
    library = run("pkg-config", "--cflags", "--libs", "fuse3").split()
    run("cc", "-O2", "-o", program, Path(__file__).with_name("slow_disk.c"), *library)
    return program
