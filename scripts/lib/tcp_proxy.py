"""A TCP proxy on loopback. Subclasses decide what happens to the bytes, in `relay` or `relays`."""

import contextlib
import socket
import threading
from collections.abc import Callable, Iterator
from typing import Self

CHUNK_BYTES = 1 << 16


class TcpProxy:
    """Accepts connections on `port` while the context is open. If the upstream refuses one, it is closed."""

    def __init__(self, upstream_port: int) -> None:
        self._upstream = ("127.0.0.1", upstream_port)
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.port: int = self._listener.getsockname()[1]

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        disconnect(self._listener)
        self._listener.close()

    def relay(self, source: socket.socket, destination: socket.socket) -> None:
        raise NotImplementedError

    def relays(self, client: socket.socket, server: socket.socket) -> tuple[Callable[[], None], Callable[[], None]]:
        """One function for each direction of a connection. When either returns, both sockets are shut down."""
        return lambda: self.relay(client, server), lambda: self.relay(server, client)

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, contextlib.suppress(ConnectionError), socket.create_connection(self._upstream) as server:

            def run(relay: Callable[[], None]) -> None:
                with contextlib.suppress(OSError):
                    relay()
                disconnect(client)
                disconnect(server)

            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            first, second = self.relays(client, server)
            other = threading.Thread(target=run, args=(second,), daemon=True)
            other.start()
            run(first)
            other.join()


def chunks(source: socket.socket) -> Iterator[bytes]:
    while chunk := source.recv(CHUNK_BYTES):
        yield chunk


def disconnect(end: socket.socket) -> None:
    """Unlike `close`, this wakes the threads that wait on the socket."""
    with contextlib.suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
