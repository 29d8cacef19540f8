"""A plugin of pytest for Ceph's website tests, which expect wildcard DNS and websites on the S3 port.

It sends their connections to BUCKET.DOMAIN to the website port instead, and changes nothing else.
"""

import os
import socket
from typing import Any

DOMAIN = "websites.test"
PORT_VARIABLE = "WEBSITE_PORT"


def _redirected(host: Any, port: Any) -> tuple[Any, Any]:
    return ("127.0.0.1", int(os.environ[PORT_VARIABLE])) if str(host).endswith(f".{DOMAIN}") else (host, port)


def pytest_configure() -> None:
    resolve = socket.getaddrinfo
    connect = socket.socket.connect

    def connect_redirected(self: socket.socket, address: Any) -> None:
        connect(self, _redirected(*address))

    socket.getaddrinfo = lambda host, port, *rest, **named: resolve(*_redirected(host, port), *rest, **named)
    socket.socket.connect = connect_redirected  # type: ignore[assignment]
