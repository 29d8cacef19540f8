"""A webhook in a process of its own. It appends each message to a file before it responds, so a kill loses none."""

import asyncio
import json
import re
import socket
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple, cast

from launcher import Process, reserve_port, wait_until
from s3_client import S3
from s3_sample import call

CONTENT_LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)


class Delivery(NamedTuple):
    # By time.monotonic(), which all processes share.
    received_at: float
    message: Any


class Receiver(Process):
    """A process that listens on a loopback port."""

    def __init__(self, name: str, directory: Path) -> None:
        super().__init__(directory / f"{name}.log")
        self.port = reserve_port()

    def is_ready(self) -> object:
        with socket.create_connection(("127.0.0.1", self.port), 5):
            return True


class Webhook(Receiver):
    def __init__(self, directory: Path) -> None:
        super().__init__("webhook", directory)
        self.url = f"http://127.0.0.1:{self.port}/"
        self.journal = directory / "webhook.journal"
        self.journal.touch()
        self.command = [sys.executable, __file__, str(self.port), str(self.journal)]
        self._offset = 0

    def launch(self) -> None:
        """Removes a line that a kill cut short. Its message was not acknowledged."""
        with self.journal.open("r+b") as journal:
            journal.seek(self._offset)
            journal.truncate(self._offset + journal.read().rfind(b"\n") + 1)
        super().launch()

    def take(self) -> Iterator[Delivery]:
        """The deliveries since the last call."""
        with self.journal.open("rb") as journal:
            journal.seek(self._offset)
            while (line := journal.readline()).endswith(b"\n"):
                self._offset += len(line)
                received_at, body = line.split(b" ", 1)
                yield Delivery(float(received_at), json.loads(body))


def subscribe(s3: S3, bucket: str, *arns: str) -> None:
    """Subscribes a bucket's creations and deletions, and waits for a new target to be known."""
    events = "<Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event>"
    rules = "".join(f"<QueueConfiguration><Queue>{arn}</Queue>{events}</QueueConfiguration>" for arn in arns)
    body = f"<NotificationConfiguration>{rules}</NotificationConfiguration>".encode()
    wait_until(f"{bucket} subscribes", lambda: call(s3, "PUT", f"{bucket}?notification=", body))


class _Connection(asyncio.Protocol):
    """http.server would take more CPU than the servers that are measured beside it."""

    def __init__(self, journal: BinaryIO) -> None:
        self.journal, self.received = journal, b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self.received += data
        head, separator, body = self.received.partition(b"\r\n\r\n")
        length = CONTENT_LENGTH.search(head)
        if not separator or (length and len(body) < int(length[1])):
            return
        self.received = b""
        if body:
            self.journal.write(b"%f %s\n" % (time.monotonic(), body.strip()))
        self.transport.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")


async def _serve(port: int, path: Path) -> None:
    with path.open("ab", buffering=0) as journal:
        loop = asyncio.get_running_loop()
        server = await loop.create_server(lambda: _Connection(journal), "127.0.0.1", port, backlog=1024)
        await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_serve(int(sys.argv[1]), Path(sys.argv[2])))
