"""What this machine's own files take on disk, and the CPU to upload and fetch them, for a client without gzip."""

import contextlib
import http.client
import json
import mimetypes
import os
import random
import secrets
import sysconfig
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from measurement import TIMEOUT_S, Meter
from page_cache import flush
from results import FILE_KINDS, KIB, MIB, Case, Round
from schedule import Schedule
from store import BUCKET, Store

from process import ScriptError
from servers import connection_to

# The limits of a kind's files, for each of --seconds.
MAX_FILES, MAX_BYTES = 3000, 128 * MIB
BOUNDARY = "dulse-real-files"


@dataclass(frozen=True)
class Kind:
    roots: tuple[str, ...]
    suffixes: tuple[str, ...]
    sizes: range


KINDS = {
    "text": Kind(
        ("/usr/include", "/usr/share", sysconfig.get_path("stdlib")), (".py", ".h", ".html", ".json"), range(1, MIB)
    ),
    "tables": Kind(
        ("/usr/share", "/usr/lib", "/var/log", sysconfig.get_path("stdlib")),
        (".csv", ".tsv", ".txt", ".log", ".json", ".xml", ".ids"),
        range(256 * KIB, 32 * MIB),
    ),
    "programs": Kind(("/usr/bin", "/usr/sbin"), ("",), range(16 * KIB, 32 * MIB)),
    "pictures": Kind(("/usr",), (".png", ".jpg", ".jpeg", ".gif", ".webp"), range(4 * KIB, 32 * MIB)),
}


def files_case(api: str, kind: str, operation: str) -> Case:
    return Case(f"{api}-{kind}", 1, operation, 0)


def _regular_files(root: str) -> Iterator[Path]:
    paths = (Path(parent, name) for parent, _, names in os.walk(root) for name in names)
    return (path for path in paths if not path.is_symlink() and path.is_file() and os.access(path, os.R_OK))


def find_files(kind: Kind, seconds: float) -> list[tuple[str, bytes]]:
    """The names and contents of a sample that is the same in every run. No two are equal."""
    paths = {path for root in kind.roots for path in _regular_files(root) if path.suffix in kind.suffixes}
    candidates = sorted(path for path in paths if path.stat().st_size in kind.sizes)
    random.Random(1).shuffle(candidates)
    names: dict[bytes, str] = {}
    total_bytes = 0
    for path in candidates:
        if len(names) >= MAX_FILES * seconds or total_bytes >= MAX_BYTES * seconds:
            break
        content = path.read_bytes()
        total_bytes += 0 if content in names else len(content)
        names.setdefault(content, f"{len(names)}{path.suffix}")
    return [(name, content) for content, name in names.items()]


def allocated_bytes(store: Store) -> int:
    """The blocks of the store's data directory."""
    flush(store.directory)
    return sum(path.stat().st_blocks * 512 for path in _regular_files(str(store.directory / "0")))


class RealFiles:
    """Uploads the files one at a time, each with the type of its name, as curl and the AWS CLI do."""

    def __init__(self, store: Store, files: list[tuple[str, bytes]]) -> None:
        self.store, self.files = store, files
        # The request target of each file's last upload.
        self.targets: list[str] = []

    def put(self, _seconds: float) -> Round:
        before_bytes = allocated_bytes(self.store)
        upload = self._put_object if self.store.s3 else submit
        with self._connected(self.store.master) as connection:
            meter, latencies, self.targets = Meter(self.store), [], []
            for name, content in self.files:
                started = time.monotonic()
                self.targets.append(upload(connection, name, content))
                latencies.append(time.monotonic() - started)
            result = self._finish(meter, latencies)
        return replace(result, stored_bytes=allocated_bytes(self.store) - before_bytes)

    def get(self, _seconds: float) -> Round:
        with self._connected(self.store.volume) as connection:
            meter, latencies = Meter(self.store), []
            for target, (name, content) in zip(self.targets, self.files, strict=True):
                started = time.monotonic()
                if _exchange(connection, "GET", target) != content:
                    raise ScriptError(f"{name} was returned with other bytes")
                latencies.append(time.monotonic() - started)
            return self._finish(meter, latencies)

    def _connected(self, fid_address: str) -> contextlib.closing[http.client.HTTPConnection]:
        address = self.store.s3_address if self.store.s3 else fid_address
        return contextlib.closing(connection_to(address, TIMEOUT_S, None))

    def _finish(self, meter: Meter, latencies: list[float]) -> Round:
        return replace(meter.finish_serial(latencies, 0), payload_bytes=sum(len(data) for _, data in self.files))

    def _put_object(self, connection: http.client.HTTPConnection, name: str, content: bytes) -> str:
        s3, paths = self.store.client(), [f"{BUCKET}/{secrets.token_hex(4)}/{name}"]
        _exchange(connection, "PUT", next(s3.links("PUT", paths)), content, _content_type(name))
        return str(next(s3.links("GET", paths)))


def submit(connection: http.client.HTTPConnection, name: str, content: bytes) -> str:
    disposition = f'Content-Disposition: form-data; name="file"; filename="{name}"'
    head = f"--{BOUNDARY}\r\n{disposition}\r\nContent-Type: {_content_type(name)}\r\n\r\n"
    form = head.encode() + content + f"\r\n--{BOUNDARY}--\r\n".encode()
    stored = _exchange(connection, "POST", "submit", form, f"multipart/form-data; boundary={BOUNDARY}")
    return str(json.loads(stored)["fid"])


def _content_type(name: str) -> str:
    return mimetypes.guess_type(name)[0] or "application/octet-stream"


def _exchange(
    connection: http.client.HTTPConnection, method: str, target: str, body: bytes | None = None, content_type: str = ""
) -> bytes:
    connection.request(method, f"/{target}", body, {"Content-Type": content_type} if content_type else {})
    response = connection.getresponse()
    content = response.read()
    if response.status not in (200, 201):
        raise ScriptError(f"a {method} returned status {response.status} and {content[:200]!r}")
    return content


def compare_real_files(schedule: Schedule, kinds_of_store: Mapping[str, type[Store]]) -> None:
    found = {kind: find_files(KINDS[kind], schedule.results.seconds) for kind in FILE_KINDS}
    found = {kind: files for kind, files in found.items() if files}
    for api in ("submit", "s3"):
        cases = [files_case(api, kind, operation) for kind in found for operation in ("PUT", "GET")]
        with schedule.deployed(kinds_of_store, cases) as stores:
            for kind, files in found.items():
                clients = [RealFiles(store, files) for store in stores]
                for operation, run in (("PUT", RealFiles.put), ("GET", RealFiles.get)):
                    runs = {client.store: partial(run, client) for client in clients}
                    schedule.take_turns(runs, files_case(api, kind, operation))
