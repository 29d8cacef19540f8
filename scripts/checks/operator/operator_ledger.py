"""The acknowledged files, and where the disks have them."""

import http.client
import json
import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from operator_nodes import Node

from servers import request

# Random, so that finding these bytes in a volume file finds the needle.
FILE_BYTES = 200
REQUEST_LIMIT_S = 4


@dataclass(frozen=True)
class Response:
    # None if there was no response.
    status: int | None
    body: bytes
    location: str = ""

    def __str__(self) -> str:
        return f"{self.status or 'no response:'} {self.body[:200].decode(errors='replace').strip()}"


@dataclass(eq=False)
class File:
    fid: str
    content: bytes
    # The replicas that the cluster had promised when it took the file.
    replicas: int
    # The operator has destroyed its last copy. It stays in the ledger until the loss has been named.
    is_destroyed: bool = False

    @property
    def volume(self) -> int:
        return int(self.fid.split(",")[0])


class Ledger:
    def __init__(self) -> None:
        self.files: list[File] = []
        self.uploads = self.written_off = 0

    def upload(self, master: str, replicas: int) -> Response:
        content = os.urandom(FILE_BYTES)
        response = send(master, "/submit", content)
        if response.status == 201:
            self.files.append(File(json.loads(response.body)["fid"], content, replicas))
            self.uploads += 1
        return response

    def holders(self, nodes: Iterable[Node]) -> dict[File, frozenset[Node]]:
        """The nodes in whose directory each file is. The trash does not count."""
        volumes = {file.volume for file in self.files}
        stored = {node: {volume: _read(node.directory / f"{volume}.dat") for volume in volumes} for node in nodes}
        return {
            file: frozenset(node for node, data in stored.items() if file.content in data[file.volume])
            for file in self.files
        }

    def note_destruction(self, nodes: Iterable[Node]) -> None:
        """Call after the operator has changed a directory."""
        for file, holders in self.holders(nodes).items():
            file.is_destroyed = not holders

    def write_off(self, volumes: set[int] | None = None) -> None:
        """Drops the destroyed files of these volumes, or of all."""
        lost = {file for file in self.files if file.is_destroyed and (volumes is None or file.volume in volumes)}
        self.files = [file for file in self.files if file not in lost]
        self.written_off += len(lost)


def send(address: str, path: str, body: bytes | None = None) -> Response:
    """A GET, or a POST if there is a body."""
    method, headers = ("GET", {}) if body is None else ("POST", {"Content-Type": "application/octet-stream"})
    try:
        status, received, content = request(address, method, path, body, headers, timeout=REQUEST_LIMIT_S)
    except (OSError, http.client.HTTPException) as error:
        return Response(None, str(error).encode())
    return Response(status, content, urlsplit(received.get("Location", "")).netloc)


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
