"""File systems on loop devices, and slow or worn ones, whose device is a FUSE file. They need root.

After `isolate`, not even a process that is killed leaves a mount or a loop device behind. To try a case by hand:

    with worn_disk(Path("/tmp/disk")) as disk:
        ...
        disk.break_sector(Path("/tmp/disk/1.dat"), 8192)
        print(disk.failed_reads())
"""

import contextlib
import errno
import fcntl
import mmap
import os
import struct
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from launcher import Process, attempt, run
from process import ScriptError

LATENCY_MS = 8
HARD_DISK_MB_PER_S = 150
SECTOR_BYTES = 4096
# What a direct read of a bad sector returns: on NVMe and SCSI, on other disks, and after a failed protection check.
MEDIUM_ERRORS = (errno.ENODATA, errno.EIO, errno.EILSEQ)
# The layout of `struct faults` in loop_disks.c.
DELAYS_OFFSET, FAILED_READS_OFFSET, SEEKS_OFFSET = 0, 8, 12
MEDIUM_ERROR_OFFSET, DEVICE_ERROR_OFFSET, BUSY_OFFSET, IS_BAD_OFFSET = 20, 24, 28, 32
# linux/fs.h: finds the block of the device that holds a block of a file.
FIBMAP = 1


@dataclass(frozen=True)
class FuseDisk:
    device: str
    image: Path
    # The daemon has mapped this file, so it must not be truncated.
    faults: Path


class SlowDisk(FuseDisk):
    """Has no delays at first, so that a store is set up quickly."""

    def set_delays(self, read_ms: int = 0, flush_ms: int = 0) -> None:
        """Writes are not delayed, as if they were cached."""
        _overwrite(self.faults, DELAYS_OFFSET, struct.pack("II", read_ms * 1000, flush_ms * 1000))

    def simulate_hard_disk(self) -> None:
        """Reads and writes wait for each other, for a seek, and for their transfer."""
        _overwrite(self.faults, SEEKS_OFFSET, struct.pack("II", LATENCY_MS * 1000, HARD_DISK_MB_PER_S))

    def simulate_fast_disk(self) -> None:
        _overwrite(self.faults, SEEKS_OFFSET, struct.pack("II", 0, 0))

    def busy_ms(self) -> float:
        """The time that the hard disk has spent on seeks and transfers, modulo 71 minutes."""
        with self.faults.open("rb") as faults:
            return int(struct.unpack("I", os.pread(faults.fileno(), 4, BUSY_OFFSET))[0]) / 1000

    def reads(self) -> int:
        """The read requests that the device has completed."""
        return int(Path("/sys/block", Path(self.device).name, "stat").read_text().split()[0])


class WornDisk(FuseDisk):
    """Damages files below their file system, and evicts their cached pages so that the next read meets the damage."""

    def break_sector(self, file: Path, offset: int, error: int = errno.ENODATA) -> None:
        """Every read that includes the sector with this byte fails, until the sector is wholly written.

        All bad sectors of the disk get the latest `error`.
        """
        _overwrite(self.faults, MEDIUM_ERROR_OFFSET, struct.pack("I", error))
        _overwrite(self.faults, IS_BAD_OFFSET + device_offset(file, offset) // SECTOR_BYTES, b"\1")
        evict(file)

    def kill(self, error: int = errno.EIO) -> None:
        """Every request fails from now on. The file system learns of that only from its next one."""
        _overwrite(self.faults, DEVICE_ERROR_OFFSET, struct.pack("I", error))

    def abort(self) -> None:
        """Makes ext4 stop all writes, as after an error. Recent kernels do not set the read-only flag for that."""
        run("mount", "-o", "remount,abort", self.device)

    def rot(self, file: Path, offset: int, garbage: bytes) -> None:
        """Replaces bytes of the file, which then read without an error."""
        while garbage:
            length = SECTOR_BYTES - offset % SECTOR_BYTES
            _overwrite(self.image, device_offset(file, offset), garbage[:length])
            offset, garbage = offset + length, garbage[length:]
        evict(file)

    def is_in_use(self) -> bool:
        """Whether its file system is mounted, or has open files after a lazy unmount."""
        backing_file = Path("/sys/block", Path(self.device).name, "loop/backing_file")
        return backing_file.exists() and self.image.parent.name in backing_file.read_text()

    def bad_sectors(self) -> int:
        return self.faults.read_bytes().count(1, IS_BAD_OFFSET)

    def failed_reads(self) -> int:
        return int(struct.unpack_from("I", self.faults.read_bytes(), FAILED_READS_OFFSET)[0])


def device_offset(file: Path, offset: int) -> int:
    """Where a byte of a file on a worn disk is stored. Syncs the file, because ext4 allocates blocks late."""
    with file.open("rb") as opened:
        os.fsync(opened)
        (block,) = struct.unpack("i", fcntl.ioctl(opened, FIBMAP, struct.pack("i", offset // SECTOR_BYTES)))
    if not block:
        raise ScriptError(f"{file} has no block at offset {offset}")
    return int(block) * SECTOR_BYTES + offset % SECTOR_BYTES


def direct_read_error(file: Path, offset: int) -> int:
    """The error number of a direct read of the sector with this byte, or 0."""
    descriptor = os.open(file, os.O_RDONLY | os.O_DIRECT)
    try:
        with mmap.mmap(-1, SECTOR_BYTES) as aligned:
            os.preadv(descriptor, [aligned], offset - offset % SECTOR_BYTES)
    except OSError as error:
        return error.errno or 0
    finally:
        os.close(descriptor)
    return 0


def evict(file: Path) -> None:
    """Drops the file's pages from the page cache."""
    with file.open("rb") as opened:
        os.fsync(opened)
        os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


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
    with _image(size_bytes, *options) as image, _served(image, mount_point) as (device, faults):
        yield SlowDisk(device, image, faults)


@contextlib.contextmanager
def worn_disk(mount_point: Path, size_bytes: int = 1 << 30) -> Iterator[WornDisk]:
    """An empty ext4 without damage so far, whose blocks are sectors."""
    with _image(size_bytes, "-b", str(SECTOR_BYTES)) as image, _served(image, mount_point) as (device, faults):
        yield WornDisk(device, image, faults)


@contextlib.contextmanager
def _served(image: Path, mount_point: Path) -> Iterator[tuple[str, Path]]:
    """Mounts the image through the daemon. Yields the loop device, and the file that holds the faults."""
    faults, file = image.with_name("faults"), image.with_name("file")
    faults.write_bytes(bytes(IS_BAD_OFFSET + image.stat().st_size // SECTOR_BYTES + 1))
    file.touch()
    with contextlib.ExitStack() as stack:
        daemon = Process(image.with_name("fuse.log"), [_compile_daemon(image.parent), image, faults, file])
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
        yield device, faults


@contextlib.contextmanager
def _image(size_bytes: int, *options: str) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir=os.environ.get("SCRATCH")) as directory:
        image = Path(directory, "image")
        with image.open("wb") as file:
            file.truncate(size_bytes)
        # A new sparse file reads as zeros, so the kernel need not clear the inode tables during a measurement.
        run("mkfs.ext4", "-q", "-E", "assume_storage_prezeroed=1", *options, image)
        yield image


@contextlib.contextmanager
def _mounted(source: Path, mount_point: Path, options: str = "defaults") -> Iterator[None]:
    """On leaving, unmounts whatever is mounted there by then, even if a process still uses it."""
    mount_point.mkdir(parents=True, exist_ok=True)
    run("mount", "-t", "ext4", "-o", options, source, mount_point)
    try:
        yield
    finally:
        if attempt("umount", mount_point).returncode:
            attempt("umount", "--lazy", mount_point)


def _compile_daemon(directory: Path) -> Path:
    program = directory / "loop_disks"
    library = run("pkg-config", "--cflags", "--libs", "fuse3").split()
    run("cc", "-O2", "-o", program, Path(__file__).with_suffix(".c"), *library)
    return program


def _overwrite(file: Path, offset: int, data: bytes) -> None:
    with file.open("r+b") as opened:
        os.pwrite(opened.fileno(), data, offset)
