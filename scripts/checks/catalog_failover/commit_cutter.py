"""A PostgreSQL proxy that cuts connections during the COMMIT of writing transactions. It does not support TLS."""

import collections
import enum
import itertools
import socket
import threading
import time
from collections.abc import Callable, Iterator

from tcp_proxy import TcpProxy, chunks, disconnect

# One COMMIT in this many is cut.
CUT_INTERVAL = 25
# Long enough for a gateway to reconnect and look for its writes before they are committed.
DELAY_S = 0.2
REPLY_LIMIT_S = 30


class Cut(enum.Enum):
    BEFORE = "before the server received COMMIT"
    AFTER = "after it committed, before its reply"
    DELAYED = "with COMMIT delivered after the disconnect"


class CommitCutter(TcpProxy):
    """Cuts while `enabled`. AFTER and DELAYED are counted only if the server reports that it committed."""

    def __init__(self, upstream_port: int) -> None:
        super().__init__(upstream_port)
        self.enabled = False
        self.commits = 0
        self.cuts = collections.Counter[Cut]()
        self._kinds = itertools.cycle(Cut)
        self._lock = threading.Lock()

    def relays(self, client: socket.socket, server: socket.socket) -> tuple[Callable[[], None], Callable[[], None]]:
        session = _Session(self, client, server)
        return session.relay_requests, session.relay_replies

    def choose_cut(self) -> Cut | None:
        """The fate of the next writing COMMIT."""
        with self._lock:
            self.commits += 1
            return next(self._kinds) if self.enabled and self.commits % CUT_INTERVAL == 0 else None

    def count(self, cut: Cut) -> None:
        with self._lock:
            self.cuts[cut] += 1


class _Session:
    def __init__(self, proxy: CommitCutter, client: socket.socket, server: socket.socket) -> None:
        self.proxy, self.client, self.server = proxy, client, server
        self.read_only = False
        self.cut: Cut | None = None
        self.replied = threading.Event()

    def relay_requests(self) -> None:
        length = self.client.recv(4, socket.MSG_WAITALL)
        if len(length) < 4:
            return
        # Only the startup message has no type byte.
        self.server.sendall(length + self.client.recv(int.from_bytes(length) - 4, socket.MSG_WAITALL))
        for batch in _message_batches(self.client):
            for index, message in enumerate(batch):
                if self._is_writing_commit(message) and (cut := self.proxy.choose_cut()):
                    self.server.sendall(b"".join(batch[:index]))
                    self._cut(cut, message)
                    return
            self.server.sendall(b"".join(batch))

    def relay_replies(self) -> None:
        try:
            for batch in _message_batches(self.server):
                if self.cut is None:
                    self.client.sendall(b"".join(batch))
                    continue
                for message in batch:
                    if message == b"C\0\0\0\x0bCOMMIT\0":
                        self.proxy.count(self.cut)
                    # ReadyForQuery outside a transaction.
                    if message == b"Z\0\0\0\x05I":
                        return
        finally:
            self.replied.set()

    def _is_writing_commit(self, message: bytes) -> bool:
        if not message.startswith(b"Q"):
            return False
        query = message[5:-1]
        if query.startswith((b"BEGIN", b"START")):
            self.read_only = b"READ ONLY" in query or b"REPEATABLE READ" in query
        # The first is how schemas 2 and 3 commit, and the second how schema 1 does.
        return query.startswith(b"LOCK") or (query == b"COMMIT" and not self.read_only)

    def _cut(self, cut: Cut, commit: bytes) -> None:
        if cut is Cut.BEFORE:
            self.proxy.count(cut)
            return
        self.cut = cut
        if cut is Cut.DELAYED:
            disconnect(self.client)
            time.sleep(DELAY_S)
        self.server.sendall(commit)
        self.replied.wait(REPLY_LIMIT_S)


def _message_batches(source: socket.socket) -> Iterator[list[bytes]]:
    """The messages that each read completes: a type byte, a length that counts itself, and a body."""
    buffer = b""
    for chunk in chunks(source):
        buffer += chunk
        batch, start = [], 0
        while len(buffer) >= start + 5:
            end = start + 1 + int.from_bytes(buffer[start + 1 : start + 5])
            if end > len(buffer):
                break
            batch.append(buffer[start:end])
            start = end
        buffer = buffer[start:]
        yield batch
