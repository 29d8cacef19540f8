"""Stores and lists very many small objects with little processor time on the client's side."""

import collections
import contextlib
import hashlib
import socket
import time
from collections.abc import Callable, Iterator
from html import unescape
from typing import NamedTuple
from urllib.parse import quote

from launcher import wait_until
from process import ScriptError
from s3_client import S3
from s3_sample import call, elements
from servers import say

# Concurrent commits share a log entry and a sync, so more connections make an object cheaper.
MAX_CONNECTIONS = 256
MAX_ATTEMPTS = 20


class Listing(NamedTuple):
    """A bucket's object count, and a digest of all keys, sizes, ETags and dates."""

    objects: int
    sha256: str


def object_path(bucket: str, number: int) -> str:
    """Also the object's body."""
    return f"{bucket}/{number:08}"


def store(
    s3: S3,
    bucket: str,
    count: int,
    concurrency: int = MAX_CONNECTIONS,
    first: int = 0,
    path_of: Callable[[str, int], str] = object_path,
) -> None:
    """Creates a bucket, and `count` objects from number `first` on. One thread keeps a PUT on each connection."""
    wait_until(f"bucket {bucket} exists", lambda: s3.call("PUT", bucket)[0] in (200, 409))
    host, port = s3.address.split(":")
    concurrency = min(concurrency, 4 + count // 200)
    began, retries = time.monotonic(), 0
    in_flight: collections.deque[tuple[socket.socket, bytes]] = collections.deque()
    with contextlib.ExitStack() as connections:

        def connect() -> socket.socket:
            return connections.enter_context(socket.create_connection((host, int(port)), timeout=60))

        def finish_oldest() -> socket.socket:
            nonlocal retries
            connection, request = in_flight.popleft()
            for attempt in range(MAX_ATTEMPTS):
                response = receive_head(connection)
                if response.startswith(b"HTTP/1.1 200"):
                    return connection
                retries += 1
                connection.close()
                time.sleep(0.1 * attempt)
                connection = connect()
                connection.sendall(request)
            raise ScriptError(f"a PUT failed {MAX_ATTEMPTS} times: {response[:600]!r}")

        paths = (path_of(bucket, number) for number in range(first, first + count))
        for number, url in enumerate(s3.links("PUT", paths), 1):
            body = url.partition("?")[0]
            request = f"PUT /{url} HTTP/1.1\r\nHost: {s3.address}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
            connection = connect() if len(in_flight) < concurrency else finish_oldest()
            connection.sendall(request)
            in_flight.append((connection, request))
            if number % 100_000 == 0:
                say(f"  {number} objects after {time.monotonic() - began:.0f} s")
        while in_flight:
            finish_oldest()
    say(f"stored {count} objects in {time.monotonic() - began:.1f} s, with {retries} retries")


def receive_head(connection: socket.socket) -> bytes:
    """The head of a response, which is all that a successful PUT has. Empty if the connection broke."""
    received = b""
    with contextlib.suppress(ConnectionError):
        while chunk := connection.recv(4096):
            received += chunk
            if b"\r\n\r\n" in received:
                return received
    return b""


def read(s3: S3, target: str) -> str:
    """A GET that is repeated through an election."""
    return wait_until(f"GET {target}", lambda: call(s3, "GET", target), 30)[1]


def listing(s3: S3, bucket: str) -> Listing:
    digest, count, after = hashlib.sha256(), 0, ""
    while True:
        page = read(s3, f"{bucket}?list-type=2&start-after={after}")
        if "<Contents>" in page:
            entries = page[page.index("<Contents>") : page.rindex("</Contents>")] + "</Contents>"
            # Releases differ in the order of an entry's elements.
            for name in ("Key", "Size", "ETag", "LastModified"):
                digest.update("\n".join(elements(entries, name)).encode())
            count += entries.count("<Contents>")
            after = elements(entries[entries.rindex("<Key>") :], "Key")[0]
        if "<IsTruncated>true" not in page:
            return Listing(count, digest.hexdigest())


def version_pages(s3: S3, bucket: str) -> Iterator[str]:
    """The XML of each page of ListObjectVersions."""
    markers = ""
    while True:
        page = read(s3, f"{bucket}?versions{markers}")
        yield page
        if "<IsTruncated>true" not in page:
            return
        key, version = (quote(unescape(elements(page, name)[0])) for name in ("NextKeyMarker", "NextVersionIdMarker"))
        markers = f"&key-marker={key}&version-id-marker={version}"


def verify(s3: S3, bucket: str, count: int, expected: Listing | None = None) -> Listing:
    """Checks the listing of what `store` wrote, and downloads about 200 of the objects."""
    found = listing(s3, bucket)
    if found.objects != count or expected not in (None, found):
        raise ScriptError(f"bucket {bucket} at {s3.address}: expected {expected or count}, found {found}")
    for number in range(0, count, count // 200 + 1):
        path = object_path(bucket, number)
        if (body := read(s3, path)) != path:
            raise ScriptError(f"{path} contains {body[:100]!r}")
    return found
