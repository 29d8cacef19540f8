"""A TCP proxy with a rate limit."""

import socket
import threading
import time

from tcp_proxy import TcpProxy, chunks


class Throttle(TcpProxy):
    """The limit is shared by all connections and both directions."""

    def __init__(self, upstream_port: int, bytes_per_s: float) -> None:
        super().__init__(upstream_port)
        self._bytes_per_s = bytes_per_s
        self._busy_until = 0.0
        self._lock = threading.Lock()

    def relay(self, source: socket.socket, destination: socket.socket) -> None:
        for chunk in chunks(source):
            with self._lock:
                now = time.monotonic()
                self._busy_until = max(self._busy_until, now) + len(chunk) / self._bytes_per_s
                delay_s = self._busy_until - now
            time.sleep(delay_s)
            destination.sendall(chunk)
