"""dulse's other uses of its hard disks. Each function stores what it needs, and returns a repeatable action."""

import os
import random
import shutil
import tempfile
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from pathlib import Path

from hard_disk_stores import OnHardDisks
from real_files import submit
from results import KIB, MIB
from store import BUCKET

from process import ScriptError
from s3_sample import call
from servers import connection_to, get_json, request

Action = Callable[[], object]

PHOTO = Path("/usr/share/backgrounds/mate/abstract/Elephants_3840x2160.jpg")
VOLUME_BYTES = 256 * MIB


def _concurrently(action: Callable[[str], object], items: Iterable[str]) -> None:
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(action, items))


def _fetch_all(server: OnHardDisks, targets: Iterable[str]) -> None:
    def fetch(target: str) -> None:
        if (status := request(server.store.volume, "GET", f"/{target}", timeout=60)[0]) != 200:
            raise ScriptError(f"GET {target}: {status}")

    _concurrently(fetch, targets)


def _command(server: OnHardDisks, *words: str) -> None:
    server.store.run(*words, f"--master={server.store.master}")


def s3(server: OnHardDisks) -> Action:
    client, keys = server.store.client(), [f"{BUCKET}/{number}" for number in range(150)]
    _concurrently(lambda key: call(client, "PUT", key, os.urandom(3 * MIB)), keys)

    def get(key: str) -> None:
        if (status := client.call("GET", key)[0]) != 200:
            raise ScriptError(f"GET {key}: {status}")

    return lambda: _concurrently(get, random.sample(keys, len(keys)))


def thumbnails(server: OnHardDisks) -> Action:
    with closing(connection_to(server.store.master, 60, None)) as connection:
        fids = [submit(connection, PHOTO.name, PHOTO.read_bytes()) for _ in range(40)]
    widths = count(300)

    def resize() -> None:
        width = next(widths)
        _fetch_all(server, (f"{fid}?width={width}" for fid in fids))

    return resize


def coded(server: OnHardDisks) -> Action:
    fids = server.fill(200 * KIB, VOLUME_BYTES, "coded")
    _command(server, "volume", "encode", fids[0].partition(",")[0], "--code=2+1")
    return lambda: _fetch_all(server, random.sample(fids, 600))


def move(server: OnHardDisks) -> Action:
    """A repair makes the same copy."""
    fid = server.fill(MIB, VOLUME_BYTES, "moved")[0]
    volume = fid.partition(",")[0]
    host, _, port = server.store.volume.partition(":")
    servers = {f"{host}:{int(port) + 1 + number}" for number in range(len(server.disks))}

    def to_other_disk() -> None:
        holders = {it["url"] for it in get_json(server.store.master, f"/dir/lookup?volumeId={volume}")["locations"]}
        _command(server, "volume", "move", volume, f"--from={min(holders)}", f"--to={min(servers - holders)}")

    return to_other_disk


def backup(server: OnHardDisks) -> Action:
    def create() -> None:
        directory = tempfile.mkdtemp(dir=os.environ["SCRATCH"])
        _command(server, "backup", "create", directory)
        shutil.rmtree(directory)

    return create


# The backup is first, so that it copies only the fetched files.
USES: Mapping[str, Callable[[OnHardDisks], Action]] = {
    "A backup of 512 MiB": backup,
    "150 photos by S3": s3,
    "40 thumbnails": thumbnails,
    "600 files of a coded volume": coded,
    "A move of 256 MiB": move,
}
