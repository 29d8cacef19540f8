"""Requests for files, and the rule that a read returns the current version or fails visibly."""

import http.client
import json
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from random import Random

from seeds import Violation
from servers import request

from .model import WINDOW_BYTES, File, State
from .world import World

# For how long the reads of a file may fail while there is no fault.
READ_LIMIT_S = 30
READ_PAUSE_S = 0.1


class ReadFailed(Exception):
    pass


@dataclass(frozen=True)
class Reply:
    # None if there was no complete response.
    status: int | None
    body: bytes
    headers: Mapping[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.status or 'no response:'} {'' if self.is_success else self.body[:160].decode(errors='replace')}"

    @property
    def is_success(self) -> bool:
        return self.status is not None and self.status < 300

    @property
    def is_unknown(self) -> bool:
        """Whether a write may still take effect."""
        return self.status is None or b'"write_unknown"' in self.body

    def text(self, name: str) -> str:
        """A field of its JSON, or an empty text."""
        return str(json.loads(self.body).get(name, "")) if self.is_success else ""


def call(
    world: World, address: str, method: str, path: str, body: bytes | None = None, headers: Mapping[str, str] = {}
) -> Reply:
    try:
        status, received, content = request(address, method, path, body, dict(headers), timeout=world.limit_s)
    except (OSError, http.client.HTTPException) as error:
        return Reply(None, repr(error).encode())
    return Reply(status, content, received)


def any_server(world: World, random: Random) -> str:
    return random.choice([node for node in world.site.volume_servers() if node.is_running]).volume_address


def read(world: World, random: Random, fid: str) -> State:
    """Raises ReadFailed only during a fault."""
    deadline = time.monotonic() + READ_LIMIT_S
    while True:
        try:
            return _read_once(world, any_server(world, random), fid)
        except ReadFailed as failure:
            if world.has_fault:
                raise
            if time.monotonic() > deadline:
                raise Violation("file-unreadable", f"{world.known.files.get(fid, fid)}: {failure}") from None
        time.sleep(READ_PAUSE_S)


def _read_once(world: World, server: str, fid: str) -> State:
    first = _read_window(world, server, fid, 0)
    if first.status == 404:
        return None
    disposition = first.headers.get("Content-Disposition", "")
    version = next((version for name, version in world.known.versions.items() if name in disposition), None)
    if not version:
        raise Violation("file-never-sent", f"{fid} is served as a file, but has the name of no upload")
    for offset, content in version.windows.items():
        reply = _read_window(world, server, fid, offset) if offset else first
        if reply.status == 404:
            raise ReadFailed(f"404 at offset {offset}")
        if reply.body != content or not reply.headers.get("Content-Range", "").endswith(f"/{version.size}"):
            raise Violation("wrong-content", f"{fid} has the name of {version}, but other bytes at offset {offset}")
    return version


def _read_window(world: World, server: str, fid: str, offset: int) -> Reply:
    path = f"/{fid}?jwt={world.read_token(download=fid)}"
    reply = call(world, server, "GET", path, headers={"Range": f"bytes={offset}-{offset + WINDOW_BYTES - 1}"})
    if not reply.is_success and reply.status != 404:
        raise ReadFailed(str(reply))
    return reply


def verify(world: World, random: Random, file: File) -> None:
    if world.read_key and file.collection:
        reply = call(world, any_server(world, random), "GET", f"/{file.fid}")
        if reply.is_success:
            raise Violation("private-file-served", f"{file} is served without a link")
    if world.known.is_erratic(file):
        return
    try:
        seen = read(world, random, file.fid)
    except ReadFailed:
        return
    accept(world, file, seen, "file-changed")


def accept(world: World, file: File, seen: State, violation: str) -> None:
    """What a read has returned must be current, or the result of a write with an unknown outcome."""
    if seen is file.current:
        return
    if seen not in file.pending:
        raise Violation(violation, f"{file} reads as {seen or 'absent'}")
    file.pending.remove(seen)
    file.record(world.clocks.now(), seen)


def verify_all(world: World, random: Random) -> None:
    for file in world.known.files.values():
        verify(world, random, file)
