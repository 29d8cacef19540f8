"""Fills the volumes of `disk-faults bad-sectors`, and chooses the places of their bad sectors from their indexes."""

import random
import struct
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from file_ledger import FidApi, File, Ledger, retry
from launcher import wait_until
from loop_disks import SECTOR_BYTES
from process import ScriptError
from servers import get_json, request

FILES = 100
# Consecutive files, so that whole sectors hold only deleted data. Others are deleted here and there.
DELETED_RUN = range(30, 45)
DELETED_SHARE = 0.1
# Above 1 MiB a file is streamed, and verified by blocks.
LARGE_FILE, LARGE_BYTES = 60, 1_300_000
SMALL_BYTES = (600, 3000)
# Prose and code that every machine has.
TEXT = Path(random.__file__)
# See volume/FORMAT.md.
INDEX_ROW, DELETED_SIZE, ALIGNMENT, RECORD_OVERHEAD_BYTES = struct.Struct(">QII"), 0xFFFFFFFF, 8, 28


class Record(NamedTuple):
    key: int
    start: int
    end: int
    is_live: bool


@dataclass(frozen=True)
class StoredVolume:
    """A replica, as its files show it."""

    dat: Path

    @property
    def id(self) -> int:
        return int(self.dat.stem.rpartition("_")[2])

    @property
    def idx(self) -> Path:
        return self.dat.with_suffix(".idx")

    def records(self) -> list[Record]:
        """In the order of the log, with the tombstones."""
        rows = list(INDEX_ROW.iter_unpack(self.idx.read_bytes()))
        deleted = {key for key, _, size in rows if size == DELETED_SIZE}
        records = []
        for key, offset, size in rows:
            unpadded = RECORD_OVERHEAD_BYTES + (0 if size == DELETED_SIZE else size)
            end = (offset + unpadded // ALIGNMENT + 1) * ALIGNMENT
            records.append(Record(key, offset * ALIGNMENT, end, key not in deleted))
        return records

    def live_keys_on_sector(self, offset: int) -> list[int]:
        start = offset - offset % SECTOR_BYTES
        live = (record for record in self.records() if record.is_live)
        return [record.key for record in live if record.start < start + SECTOR_BYTES and start < record.end]


def volume_and_key(fid: str) -> tuple[int, int]:
    volume, rest = fid.split(",")
    return int(volume), int(rest[:-8], 16)


def fill(volume: StoredVolume, api: FidApi, ledger: Ledger, rng: random.Random) -> None:
    """Stores text and random bytes, and deletes some of the files."""
    assigned = wait_until(f"volume {volume.id} is assigned", partial(_assign, volume, api))
    first_key, cookie, text = volume_and_key(assigned["fid"])[1], assigned["fid"][-8:], TEXT.read_bytes()
    doomed = []
    for number in range(FILES):
        size = LARGE_BYTES if number == LARGE_FILE else rng.randint(*SMALL_BYTES)
        is_text = number != LARGE_FILE and rng.random() < 0.5
        body = text[rng.randrange(len(text) - size) :][:size] if is_text else rng.randbytes(size)
        fid = f"{volume.id},{first_key + number:02x}{cookie}"
        status, _, response = request(assigned["url"], "PUT", f"/{fid}", body)
        if status != 201:
            raise ScriptError(f"PUT {fid}: {status} {response!r}")
        ledger.files.append(File(fid, body, api))
        if number in DELETED_RUN or (number != LARGE_FILE and rng.random() < DELETED_SHARE):
            doomed.append(ledger.files[-1])
    for file in doomed:
        retry(partial(ledger.delete, file))


def _assign(volume: StoredVolume, api: FidApi) -> dict[str, str] | None:
    for _ in range(50):
        assigned: dict[str, str] = get_json(api.masters()[0], f"/dir/assign?count={FILES}&{api.query}")
        if volume_and_key(assigned["fid"])[0] == volume.id:
            return assigned
    return None


Place = tuple[Path, int]


def small_files(volume: StoredVolume, rng: random.Random) -> Place:
    small = [record for record in volume.records() if record.is_live and record.end - record.start < LARGE_BYTES]
    return volume.dat, rng.choice(small).start


def large_file(volume: StoredVolume, rng: random.Random) -> Place:
    record = volume.records()[LARGE_FILE]
    return volume.dat, rng.randrange(record.start, record.end)


def deleted_files(volume: StoredVolume, rng: random.Random) -> Place:
    records = volume.records()
    start, end = records[DELETED_RUN[0]].start, records[DELETED_RUN[-1]].end
    return volume.dat, rng.randrange(start + SECTOR_BYTES, end - SECTOR_BYTES)


def superblock(volume: StoredVolume, _: random.Random) -> Place:
    return volume.dat, 0


def last_sector(volume: StoredVolume, _: random.Random) -> Place:
    return volume.dat, volume.records()[-1].end - 1


def index(volume: StoredVolume, rng: random.Random) -> Place:
    return volume.idx, rng.randrange(volume.idx.stat().st_size)


# One to a volume, because a volume with damage in both its files may not be rebuilt.
DAMAGES: tuple[Callable[[StoredVolume, random.Random], Place], ...] = (
    small_files,
    large_file,
    deleted_files,
    superblock,
    last_sector,
    index,
)
