"""Corrupts MinIO's files at seeded places. Each corruption has a bucket, and an import, of its own."""

import os
import random
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from directory_history import MIB, MIN_PART_BYTES
from directory_scene import Scene
from minio_drive import changed_files, file_states, import_drive

from launcher import attempt

ROUNDS = 4
# Several needles.
LARGE_BYTES = 40 * MIB
KEY, NEIGHBOURS = "folder/victim", ("folder/before", "later")
INLINE_BYTES = 500
# A checksum precedes each MiB of a part, and inline data.
CHECKSUM_BYTES = 32
# xl.meta has a signature and a version, the metadata's length, the metadata, its checksum, and then inline data.
VERSION_END, LENGTH, META_CHECKSUM_BYTES = 8, slice(9, 13), 5


class Victim(NamedTuple):
    directory: Path
    draw: random.Random

    @property
    def meta(self) -> Path:
        return self.directory / "xl.meta"

    def some_part(self) -> Path:
        return self.draw.choice(sorted(self.directory.glob("*/part.*")))

    def flip(self, path: Path, start: int, end: int) -> None:
        """Negative offsets count from the end."""
        content = bytearray(path.read_bytes())
        content[self.draw.randrange(start, end)] ^= 1 << self.draw.randrange(8)
        path.write_bytes(content)

    def flip_in_block(self, start: int, end: int) -> None:
        part = self.some_part()
        size = part.stat().st_size
        block = self.draw.randrange(0, size, CHECKSUM_BYTES + MIB)
        self.flip(part, block + start, min(block + end, size))

    def flip_in_metadata(self) -> None:
        length = int.from_bytes(self.meta.read_bytes()[LENGTH])
        self.flip(self.meta, VERSION_END, LENGTH.stop + length + META_CHECKSUM_BYTES)

    def truncate(self, path: Path, multiple: int = 1) -> None:
        content = path.read_bytes()
        path.write_bytes(content[: self.draw.randrange(0, len(content), multiple)])


OF_PARTS: dict[str, Callable[[Victim], None]] = {
    "part-data": lambda it: it.flip_in_block(CHECKSUM_BYTES, CHECKSUM_BYTES + MIB),
    "part-checksum": lambda it: it.flip_in_block(0, CHECKSUM_BYTES),
    "truncated-part": lambda it: it.truncate(it.some_part()),
    "missing-blocks": lambda it: it.truncate(it.some_part(), CHECKSUM_BYTES + MIB),
    "missing-part": lambda it: it.some_part().unlink(),
    "missing-directory": lambda it: shutil.rmtree(it.some_part().parent),
}
OF_INLINE: dict[str, Callable[[Victim], None]] = {
    "inline-data": lambda it: it.flip(it.meta, -INLINE_BYTES, 0),
    "inline-checksum": lambda it: it.flip(it.meta, -INLINE_BYTES - CHECKSUM_BYTES, -INLINE_BYTES),
    "signature": lambda it: it.flip(it.meta, 0, len("XL2 ")),
    "metadata": Victim.flip_in_metadata,
    "truncated-metadata": lambda it: it.truncate(it.meta),
}


def damage(scene: Scene) -> None:
    draw, expect = random.Random(scene.seeds[0]), scene.expect
    cases = {f"{kind}-{number}": (kind, number) for kind in OF_PARTS | OF_INLINE for number in range(ROUNDS)}
    with scene.minio("damage") as minio:
        for bucket, (kind, number) in cases.items():
            sizes = [MIN_PART_BYTES, 1000] if number % 2 else [2 * MIB + 1000]
            _fill(
                minio.boto, bucket, [draw.randbytes(size) for size in (sizes if kind in OF_PARTS else [INLINE_BYTES])]
            )
        _fill(minio.boto, "corrupt-settings", [b"intact"])
    drive = minio.drives[0]
    for bucket, (kind, _) in cases.items():
        (OF_PARTS | OF_INLINE)[kind](Victim(drive / bucket / KEY, draw))
    before = file_states(drive)
    for bucket in cases:
        outcome = import_drive(scene.dulse, drive, bucket)
        expect.equal(f"{bucket}: exit code", outcome.exit_code, 1)
        expect.contains(f"{bucket}: the key is named", outcome.output, KEY)
        statuses = [scene.dulse.s3.call("HEAD", f"{bucket}/{key}")[0] for key in (KEY, *NEIGHBOURS)]
        expect.equal(f"{bucket}: HEAD of the key and its neighbours", statuses, [404, 200, 200])
    expect.equal("changed files", changed_files(drive, before), set())

    settings = Victim(drive / ".minio.sys/buckets/corrupt-settings/.metadata.bin", draw)
    settings.flip(settings.meta, -100, 0)
    outcome = import_drive(scene.dulse, drive, "corrupt-settings")
    expect.equal("corrupt settings: exit code", outcome.exit_code, 1)
    expect.contains("corrupt settings: the bucket is named", outcome.output, "corrupt-settings")
    print(f"corrupted {len(cases)} objects, and one bucket's settings")


def restarts(scene: Scene) -> None:
    draw = random.Random(scene.seeds[0])
    with scene.minio("restarts") as minio:
        _fill(minio.boto, "large", [draw.randbytes(LARGE_BYTES)])
    drive = minio.drives[0]
    victim = Victim(drive / "large" / KEY, draw)
    victim.flip(victim.some_part(), -1, 0)
    env, stored = minio.env | {"DULSE_IMPORT_MINIO": "true"}, []
    for _ in range(3):
        start = attempt(os.environ["DULSE"], "minio", "server", drive, env=env)
        scene.expect.contains("the key is named", start.stderr, KEY)
        stored.append(sum(path.stat().st_size for path in drive.glob(".dulse/*.dat")))
    scene.expect.equal(f"the volumes stop growing: {stored}", stored[-1] < stored[0] + MIB, True)


def _fill(boto: Any, bucket: str, bodies: list[bytes]) -> None:
    boto.create_bucket(Bucket=bucket)
    for key in NEIGHBOURS:
        boto.put_object(Bucket=bucket, Key=key, Body=key)
    upload = {"Bucket": bucket, "Key": KEY}
    if len(bodies) == 1:
        boto.put_object(**upload, Body=bodies[0])
        return
    upload["UploadId"] = boto.create_multipart_upload(**upload)["UploadId"]
    parts = [
        {"PartNumber": number, "ETag": boto.upload_part(**upload, PartNumber=number, Body=body)["ETag"]}
        for number, body in enumerate(bodies, start=1)
    ]
    boto.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
