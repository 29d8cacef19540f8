"""Servers whose data directories are simulated hard disks, and the files on them."""

import contextlib
import os
import secrets
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from measurement import TIMEOUT_S, Load, send, wait_until_idle
from page_cache import evict, flush
from store import Store, running
from systems import LOOPBACK, DulseStore, SeaweedFs

from launcher import reserve_port
from loop_disks import SlowDisk, slow_disk
from servers import get_json, request

DISK_BYTES = 16 << 30
# The simulated disk needs no seek within 16 MiB, so the files must span many times that.
COLD_BYTES = 512 << 20


class OneDiskDulse(DulseStore):
    # On so small a disk, the default volume would not hold the files.
    FLAGS = (*DulseStore.FLAGS, "--volume-size-limit=1GB")


class ThreeDiskDulse(OneDiskDulse):
    DISKS = 3


class ThreeDiskSeaweedFs(SeaweedFs):
    DISKS = 3


class Nginx(Store):
    """Serves the files in its first directory, with sendfile and a pool of threads."""

    def launch(self) -> None:
        self.volume = f"{LOOPBACK}:{reserve_port()}"
        paths = "".join(f"{kind}_temp_path tmp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (self.directory / "nginx.conf").write_text(
            "daemon off; master_process off; pid nginx.pid; events {}"
            f"http {{ access_log off; sendfile on; aio threads; {paths} server {{ listen {self.volume}; root 0; }} }}"
        )
        self.spawn(["-p", str(self.directory), "-c", "nginx.conf", "-e", "stderr"])

    def form_cluster(self) -> None:
        self.wait("it listens", lambda: request(self.volume, "GET", "/"))


@dataclass(frozen=True)
class OnHardDisks:
    """A running store. Its disks are fast until `cool` is called, so that it is filled quickly."""

    store: Store
    disks: list[SlowDisk]

    def speed_up(self) -> None:
        for disk in self.disks:
            disk.simulate_fast_disk()

    def fill(self, size_bytes: int, total_bytes: int = COLD_BYTES, collection: str = "") -> list[str]:
        """Stores files in one volume, and returns their paths."""
        self.speed_up()
        count = total_bytes // size_bytes
        if isinstance(self.store, Nginx):
            names = [secrets.token_hex(8) for _ in range(count)]
            for name in names:
                (self.store.directory / "0" / name).write_bytes(os.urandom(size_bytes))
            return names
        first = get_json(self.store.master, f"/dir/assign?count={count}&collection={collection}")["fid"]
        fids = [first, *(f"{first}_{number}" for number in range(1, count))]
        send(Load(self.store.volume, "PUT", fids, size_bytes, 4, 10 * TIMEOUT_S))
        return fids

    def holders(self, fid: str) -> set[int]:
        """The numbers of the disks that have the file's volume."""
        files = self.store.directory.glob("[0-9]/*.dat")
        return {int(path.parent.name) for path in files if path.stem.rpartition("_")[2] == fid.partition(",")[0]}

    def cool(self) -> None:
        """Evicts the store's files from the page cache, and makes its disks hard disks."""
        wait_until_idle(self.store)
        for number, disk in enumerate(self.disks):
            flush(self.store.directory / str(number))
            disk.simulate_hard_disk()
        evict(self.store.directory)

    def busy_ms(self) -> float:
        return sum(float(disk.busy_ms()) for disk in self.disks)


@contextlib.contextmanager
def on_hard_disks(store: Store) -> Iterator[OnHardDisks]:
    points = (Path(store.directory, str(number)) for number in range(store.DISKS))
    disks = [store.mounts.enter_context(slow_disk(point, DISK_BYTES)) for point in points]
    with running(store):
        yield OnHardDisks(store, disks)
