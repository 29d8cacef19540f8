"""The steps in which the user uploads, overwrites and deletes files."""

import http.client
import json
import os
from contextlib import closing, suppress
from random import Random
from urllib.parse import urlsplit

from servers import connection_to

from .model import WINDOW_BYTES, File, Part, State, Version, new_marker
from .reads import Reply, any_server, call, verify
from .world import COLLECTIONS, World, rows_of

MIB = 1 << 20
# `dulse put` cuts a file above 32 MiB into chunks of 4 MiB, and `/submit` one above 256 MiB into chunks of 32 MiB.
PUT_CHUNK_BYTES = 4 * MIB
LARGE_BYTES = 32 * MIB + WINDOW_BYTES
HUGE_BYTES = 257 * MIB
MAX_SMALL_BYTES = 2000
LONG_TTL, BRIEF_TTL = "1y", "10m"
# Of the uploads, in a history that has the trait.
TTL_SHARE, MANIFEST_SHARE = 0.3, 0.5
# Large uploads take most of a history's CPU time.
MAX_LARGE_UPLOADS = 2


def upload(world: World, random: Random) -> bool:
    collection = random.choice(COLLECTIONS)
    ttl = _choose_ttl(world, random, LONG_TTL, BRIEF_TTL)
    if _wants_manifest(world, random) and ttl != BRIEF_TTL:
        _upload_to_new_fid(world, random, collection, ttl, _new_manifest(world, random, ttl, []))
        return True
    version = _new_small(world, random, ttl)
    ways = [_submit, _submit, _upload_to_new_fid, _upload_to_new_fid, _put]
    if world.has_write_key and not ttl:
        ways += [_upload_by_link, _upload_by_link]
    random.choice(ways)(world, random, collection, ttl, version)
    return True


def upload_large(world: World, random: Random) -> bool:
    if not _may_upload_large(world):
        return False
    ttl = _choose_ttl(world, random, LONG_TTL, BRIEF_TTL)
    _put(world, random, random.choice(COLLECTIONS), ttl, _new_large(world, ttl))
    return True


def break_off_upload(world: World, random: Random) -> bool:
    """The client of a huge `/submit` goes away."""
    if not _may_upload_large(world):
        return False
    version = _new_large(world, "")
    sent_bytes = random.choice([1, 34, 48]) * MIB
    world.site.note(f"/submit {version}, and break off after {sent_bytes // MIB} MiB")
    headers = _headers(version) | {"Content-Length": str(HUGE_BYTES)}
    connection = connection_to(world.master, world.limit_s, None)
    with closing(connection), suppress(OSError, http.client.HTTPException):
        connection.request("POST", "/submit", content_of(version).ljust(sent_bytes, b"\0")[:sent_bytes], headers)
    return True


def overwrite(world: World, random: Random) -> bool:
    """Sometimes of a file that is deleted."""
    may_be_absent = random.random() < 0.2
    files = [file for file in world.known.files.values() if (file.current or may_be_absent) and not file.is_brief]
    if not files:
        return False
    file = random.choice(files)
    ttl = _choose_ttl(world, random, LONG_TTL)
    if _wants_manifest(world, random):
        shared = file.current.parts[: random.randrange(2)] if file.current and not file.is_doubtful else []
        version = _new_manifest(world, random, ttl, shared)
    else:
        version = _new_small(world, random, ttl)
    if version:
        reply = _send(world, random, file.fid, version, ttl, _token_for(world, file.fid))
        _conclude(world, random, f"overwrite {file.fid} with {version}", file, version, reply)
    return True


def delete(world: World, random: Random) -> bool:
    files = [file for file in world.known.files.values() if file.current]
    if files:
        delete_fid(world, random, random.choice(files).fid)
    return bool(files)


def delete_fid(world: World, random: Random, fid: str) -> bool:
    """Returns whether the fid has no file now."""
    reply = call(world, any_server(world, random), "DELETE", f"/{fid}?jwt={_token_for(world, fid)}")
    if file := world.known.files.get(fid):
        _conclude(world, random, f"delete {fid}", file, None, reply)
    else:
        world.site.note(f"delete {fid}, which is no known file: {reply}")
    return reply.is_success or reply.status == 404


def _conclude(world: World, random: Random, action: str, file: File, state: State, reply: Reply) -> None:
    """Any error but one with an unknown outcome must have changed nothing."""
    world.site.note(f"{action}: {reply}")
    if reply.is_success:
        file.record(world.clocks.now(), state)
        world.site.counts["writes by fid"] += 1
    elif reply.is_unknown:
        file.doubt(state)
        world.site.counts["writes with an unknown outcome"] += 1
    verify(world, random, file)


def _submit(world: World, random: Random, collection: str, ttl: str, version: Version) -> None:
    path = f"/submit?collection={collection}&ttl={ttl}"
    reply = call(world, world.master, "POST", path, content_of(version), _headers(version))
    if fid := reply.text("fid"):
        _conclude(world, random, f"/submit {version} as {fid}", add_file(world, fid, collection, ttl), version, reply)
    else:
        world.site.note(f"/submit {version}: {reply}")


def _put(world: World, random: Random, collection: str, ttl: str, version: Version) -> None:
    path = world.site.root / version.name
    path.write_bytes(content_of(version))
    outcome = world.dulse("put", "--json", f"--collection={collection}", *[f"--ttl={ttl}"] * bool(ttl), str(path))
    path.unlink()
    for row in rows_of(outcome):
        file = add_file(world, row["fid"], collection, ttl)
        if version.is_cut:
            token = world.read_token(fid=file.fid)
            manifest = call(world, any_server(world, random), "GET", f"/{file.fid}?cm=false&jwt={token}")
            if manifest.is_success:
                version.cut_chunks = [chunk["fid"] for chunk in json.loads(manifest.body)["chunks"]]
        _conclude(world, random, f"  has stored {version} as {file.fid}", file, version, Reply(201, b""))


def _upload_to_new_fid(world: World, random: Random, collection: str, ttl: str, version: Version | None) -> None:
    """The TTL is the needle's own, in a volume without one."""
    if version and (assigned := assign(world, f"collection={collection}&cm={bool(version.parts)}".lower())):
        file = add_file(world, assigned.text("fid"), collection, ttl)
        reply = _send(world, random, file.fid, version, ttl, assigned.text("auth"))
        _conclude(world, random, f"upload {version} to {file.fid}", file, version, reply)


def _upload_by_link(world: World, random: Random, collection: str, ttl: str, version: Version) -> None:
    if assigned := assign(world, f"collection={collection}&expires=15m"):
        file = add_file(world, assigned.text("fid"), collection, ttl)
        link = urlsplit(assigned.text("uploadUrl"))
        reply = call(world, link.netloc, "PUT", f"{link.path}?{link.query}", content_of(version), _headers(version))
        _conclude(world, random, f"upload {version} by a link to {file.fid}", file, version, reply)


def assign(world: World, query: str) -> Reply | None:
    reply = call(world, world.master, "GET", f"/dir/assign?{query}")
    if not reply.is_success:
        world.site.note(f"/dir/assign: {reply}")
    return reply if reply.is_success else None


def _token_for(world: World, fid: str) -> str:
    if not world.has_write_key:
        return ""
    return call(world, world.master, "GET", f"/dir/lookup?fileId={fid}&verbose=true").text("auth")


def _send(world: World, random: Random, fid: str, version: Version, ttl: str, token: str) -> Reply:
    path = f"/{fid}?ttl={ttl}&jwt={token}" + "&cm=true" * bool(version.parts)
    body = _manifest(version) if version.parts else content_of(version)
    return call(world, any_server(world, random), "PUT", path, body, _headers(version))


def add_file(world: World, fid: str, collection: str, ttl: str) -> File:
    world.known.files[fid] = File(fid, collection, is_brief=ttl == BRIEF_TTL)
    return world.known.files[fid]


def _choose_ttl(world: World, random: Random, *ttls: str) -> str:
    used = [ttl for ttl in ttls if ttl in world.traits]
    return random.choice(used) if random.random() < TTL_SHARE and used else ""


def _wants_manifest(world: World, random: Random) -> bool:
    return random.random() < MANIFEST_SHARE and "manifests" in world.traits


def _may_upload_large(world: World) -> bool:
    return sum(version.size >= LARGE_BYTES for version in world.known.versions.values()) < MAX_LARGE_UPLOADS


def new_version(world: World, size: int, windows: dict[int, bytes], label: str, ttl: str) -> Version:
    version = Version(new_marker(), size, windows, world.clocks.now(), label + f", ttl {ttl}" * bool(ttl))
    world.known.versions[version.name] = version
    return version


def _small_content(random: Random) -> bytes:
    """Too short to be compressed."""
    return new_marker().encode() + os.urandom(random.randrange(MAX_SMALL_BYTES))


def _new_small(world: World, random: Random, ttl: str) -> Version:
    content = _small_content(random)
    return new_version(world, len(content), {0: content}, "small", ttl)


def _new_large(world: World, ttl: str) -> Version:
    """Compression removes its zeros, which keeps the volumes small, but leaves each chunk's marker as it is."""
    offsets = range(0, LARGE_BYTES, PUT_CHUNK_BYTES)
    windows = {offset: new_marker().encode().ljust(WINDOW_BYTES, b"\0") for offset in offsets}
    return new_version(world, LARGE_BYTES, windows, "large", ttl)


def _new_manifest(world: World, random: Random, ttl: str, shared: list[Part]) -> Version | None:
    """Uploads the chunks that follow the shared ones. None if one fails."""
    parts = list(shared)
    for _ in range(random.randint(2, 3)):
        # A public manifest cannot have private chunks.
        collection = "" if world.read_key else random.choice(COLLECTIONS)
        if not (assigned := assign(world, f"collection={collection}")):
            return None
        part = Part(assigned.text("fid"), _small_content(random))
        world.known.part_fids.add(part.fid)
        path = f"/{part.fid}?jwt={assigned.text('auth')}"
        reply = call(world, any_server(world, random), "PUT", path, part.content)
        if not reply.is_success:
            world.site.note(f"upload a chunk to {part.fid}: {reply}")
            return None
        parts.append(part)
    content = b"".join(part.content for part in parts)
    label = f"chunks {' '.join(part.fid for part in parts)}"
    version = new_version(world, len(content), {0: content}, label, ttl)
    version.parts = parts
    return version


def _manifest(version: Version) -> bytes:
    chunks, offset = [], 0
    for part in version.parts:
        chunks.append({"fid": part.fid, "offset": offset, "size": len(part.content)})
        offset += len(part.content)
    return json.dumps({"name": version.name, "mime": "image/png", "size": version.size, "chunks": chunks}).encode()


def content_of(version: Version) -> bytes:
    content = bytearray(version.size)
    for offset, window in version.windows.items():
        content[offset : offset + len(window)] = window
    return bytes(content)


def _headers(version: Version) -> dict[str, str]:
    return {"Content-Type": "image/png", "Content-Disposition": f'attachment; filename="{version.name}"'}
