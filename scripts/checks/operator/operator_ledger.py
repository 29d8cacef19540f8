"""The acknowledged files, and where the disks have them."""

import http.client
import json
import os
import time
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from operator_nodes import Node

import file_ledger
from seeds import Violation
from servers import request

# Random, so that finding these bytes in a volume file finds the needle.
FILE_BYTES = 200
REQUEST_LIMIT_S = 4
# One look at the disks can miss a file that is being renamed or written back.
CONSERVATION_LOOKS, LOOK_PAUSE_S = 10, 0.5


@dataclass(frozen=True)
class Response:
    # None if there was no response.
    status: int | None
    body: bytes
    location: str = ""

    def __str__(self) -> str:
        return self.describe(200)

    def describe(self, limit_bytes: int) -> str:
        return f"{self.status or 'no response:'} {self.body[:limit_bytes].decode(errors='replace').strip()}"


class File(file_ledger.File):
    def __init__(self, fid: str, content: bytes, replicas: int) -> None:
        super().__init__(fid, content)
        self.content = content
        # The replicas that the cluster had promised when it took the file.
        self.replicas = replicas
        # The operator has destroyed its last copy. It stays in the ledger until the loss has been named.
        self.is_destroyed = False
        # The operator has agreed to go on without it. It need not be served, but its copies must still be kept.
        self.is_given_up = False
        # The masters have had the time to raise its volume's mark past it.
        self.is_marked = False


class DiskLedger(file_ledger.Ledger[File]):
    def __init__(self) -> None:
        super().__init__()
        self.uploads = self.written_off = self.unprotected = 0

    def submit(self, master: str, replicas: int, query: str = "") -> Response:
        content = os.urandom(FILE_BYTES)
        response = send(master, f"/submit{query}", content)
        if response.status == 201:
            self.files.append(File(json.loads(response.body)["fid"], content, replicas))
            self.uploads += 1
        return response

    def stored_in(self, directories: Iterable[Path]) -> set[File]:
        found: set[File] = set()
        for directory in directories:
            data = {volume: _read(directory / f"{volume}.dat") for volume in {file.volume for file in self.files}}
            found.update(file for file in self.files if file.content in data[file.volume])
        return found

    def holders(self, nodes: Iterable[Node]) -> dict[File, frozenset[Node]]:
        """The nodes on whose disks each file is. Neither the trash nor what is set aside counts."""
        stored = {node: self.stored_in(node.disks) for node in nodes}
        return {file: frozenset(node for node in stored if file in stored[node]) for file in self.files}

    def kept(self, nodes: Iterable[Node]) -> set[File]:
        """The files that have a copy outside the trash."""
        return self.stored_in(directory for node in nodes for directory in node.disks + node.set_aside())

    def require_conservation(self, nodes: list[Node]) -> None:
        """Call before the operator changes a directory, or the loss would pass for the operator's."""
        missing = {file for file in self.files if not file.is_destroyed}
        for _ in range(CONSERVATION_LOOKS):
            missing -= self.kept(nodes)
            if not missing:
                return
            time.sleep(LOOK_PAUSE_S)
        fids = ", ".join(sorted(file.name for file in missing))
        raise Violation("last-copy-discarded", f"no disk has {fids}, which the operator has not destroyed")

    def note_destruction(self, nodes: Iterable[Node]) -> None:
        """Call after the operator has changed a directory."""
        kept = self.kept(nodes)
        for file in self.files:
            file.is_destroyed = file not in kept

    def note_rollback(self, node: Node, volumes: Iterable[int]) -> None:
        """Nothing protects the later writes from a replica that has gone back, but not to before its mark."""
        stored = self.stored_in(node.disks)
        for volume in volumes:
            later = {file for file in self.files if file.volume == volume} - stored
            if not any(file.is_marked for file in later):
                self.files = [file for file in self.files if file not in later]
                self.unprotected += len(later)

    def give_up(self, files: Iterable[File]) -> None:
        for file in files:
            file.is_given_up, file.is_marked = True, False

    def write_off(self, volumes: set[int] | None = None) -> None:
        """Drops the destroyed files of these volumes, or of all."""
        self.drop({file for file in self.files if file.is_destroyed and (volumes is None or file.volume in volumes)})

    def drop(self, lost: set[File]) -> None:
        self.files = [file for file in self.files if file not in lost]
        self.written_off += len(lost)


def send(
    address: str, path: str, body: bytes | None = None, limit_s: float = REQUEST_LIMIT_S, method: str | None = None
) -> Response:
    """By default a GET, or a POST if there is a body."""
    method = method or ("GET" if body is None else "POST")
    headers = {} if body is None else {"Content-Type": "application/octet-stream"}
    try:
        status, received, content = request(address, method, path, body, headers, timeout=limit_s)
    except (OSError, http.client.HTTPException) as error:
        return Response(None, str(error).encode())
    return Response(status, content, urlsplit(received.get("Location", "")).netloc)


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
