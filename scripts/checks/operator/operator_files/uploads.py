"""The steps in which a browser uploads by tus, in pieces that other steps may come between."""

import base64
import http.client
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from random import Random
from urllib.parse import urlsplit

from launcher import wait_until
from seeds import Violation
from servers import connection_to

from . import events, writes
from .cleanup import markers_on_disks
from .model import WINDOW_BYTES, Upload, new_marker
from .reads import Reply, any_server, call, verify
from .world import COLLECTIONS, LIMIT_S, World

# The least that a PATCH may bring.
PIECE_BYTES = 256 << 10
TUS = {"Tus-Resumable": "1.0.0"}
BRIEF_VALIDITY = "15m"


def begin(world: World, random: Random) -> bool:
    if not world.has_write_key:
        return False
    collection, validity = random.choice(COLLECTIONS), random.choice([BRIEF_VALIDITY, "1d"])
    if assigned := writes.assign(world, f"collection={collection}&maxSize=1GB&expires={validity}"):
        offsets = range(0, random.randint(2, 4) * PIECE_BYTES, PIECE_BYTES)
        windows = {offset: new_marker().encode().ljust(WINDOW_BYTES, b"\0") for offset in offsets}
        version = writes.new_version(world, offsets[-1] + WINDOW_BYTES, windows, "tus", "")
        link = urlsplit(assigned.text("uploadUrl"))
        file = writes.add_file(world, assigned.text("fid"), collection, "")
        upload = Upload(file, version, f"{link.path}?{link.query}", is_brief=validity == BRIEF_VALIDITY)
        world.known.uploads.append(upload)
        _continue(world, random, upload)
    return True


def resume(world: World, random: Random) -> bool:
    if unfinished := world.known.unfinished_uploads():
        _continue(world, random, random.choice(unfinished))
    return bool(unfinished)


def _continue(world: World, random: Random, upload: Upload) -> None:
    """As a reloaded page does, it creates the upload again, asks for its offset, and sends some more."""
    version, name = upload.version, base64.b64encode(upload.version.name.encode()).decode()
    headers = TUS | {"Upload-Length": str(version.size), "Upload-Metadata": f"filename {name}"}
    reply = call(world, any_server(world, random), "POST", upload.target, b"", headers)
    if reply.is_success:
        reply = call(world, any_server(world, random), "HEAD", upload.target, None, TUS)
    if not reply.is_success:
        world.site.note(f"resume {version} at {upload.file.fid}: {reply}")
        if reply.status in (404, 409):
            raise Violation("upload-lost", f"the upload to {upload.file} cannot resume: {reply}")
        return
    start = int(reply.headers["Upload-Offset"])
    if start < upload.acknowledged:
        raise Violation("upload-lost", f"{upload.file} had {upload.acknowledged} bytes, and now has {start}")
    end = min(version.size, start + random.randint(1, 3) * PIECE_BYTES)
    data = writes.content_of(version)[start:end]
    headers = TUS | {"Content-Type": "application/offset+octet-stream", "Upload-Offset": str(start)}
    action = f"send {version} to {upload.file.fid} from {start} to {end}"
    if end < version.size and random.random() < 0.3:
        world.site.note(f"{action}, and break off")
        connection = connection_to(any_server(world, random), world.limit_s, None)
        with closing(connection), suppress(OSError, http.client.HTTPException):
            connection.request("PATCH", upload.target, data, headers | {"Content-Length": str(len(data) + 1)})
        return
    servers = [any_server(world, random) for _ in range(random.randint(1, 2))]
    with ThreadPoolExecutor() as pool:
        replies = list(pool.map(lambda server: call(world, server, "PATCH", upload.target, data, headers), servers))
    _conclude(world, random, f"{action} by {len(servers)} writers", upload, end, replies)


def _conclude(world: World, random: Random, action: str, upload: Upload, end: int, replies: list[Reply]) -> None:
    world.site.note(f"{action}: {', '.join(map(str, replies))}")
    is_stored = any(reply.is_success for reply in replies)
    upload.acknowledged = end if is_stored else upload.acknowledged
    if end == upload.version.size and is_stored:
        upload.file.record(world.clocks.now(), upload.version)
        world.site.counts["finished tus uploads"] += 1
    elif end == upload.version.size:
        # An interrupted PATCH keeps what has arrived.
        upload.file.doubt(upload.version)
    verify(world, random, upload.file)


def abandon_all(world: World, random: Random) -> None:
    """Without a crash or a server's removal, an erase finds no live chunk of an upload whose link has expired."""
    abandoned = [upload for upload in world.known.unfinished_uploads() if upload.is_brief]
    if not abandoned or world.known.is_shaken or not all(events.pass_time(world, random) for _ in range(2)):
        return
    reminders = [f"drafts/{upload.file.fid}.*" for upload in abandoned]
    wait_until(
        "the reminders are followed",
        lambda: not any(any(disk.glob(pattern)) for disk in world.disks() for pattern in reminders),
        LIMIT_S,
    )
    # This erase spares chunks that are younger than a day, so it removes only those that were deleted.
    with world.disturbance():
        outcome = world.dulse("volume", "vacuum", "--erase", "--yes")
    stored = markers_on_disks(world)
    for upload in abandoned:
        world.site.counts["abandoned tus uploads"] += 1
        if outcome.code == 0 and upload.version.markers() & stored.keys():
            raise Violation("abandoned-chunk", f"a chunk of the upload to {upload.file} has stayed live")
