"""Stores and reads files beside thousands of stalled connections.

    scripts/check hostile [--connections 2000] [--seconds 15]

The connections announce bodies and send little or nothing, take nothing of their responses, or never end a request's
head. Those that the server closes are opened again. Prints the server's memory. Exit 1 if another client's request
fails, takes ten seconds, or returns something wrong.
"""

import argparse
import gzip
import os
import resource
import socket
import sys
import threading
import time
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from dulse_process import FidServer  # noqa: E402
from file_ledger import BackgroundLoad, FidApi, Ledger  # noqa: E402
from servers import ScriptError, assign, request, say  # noqa: E402

CLIENTS = 32
PAUSE_S = 0.02
REQUEST_LIMIT_S = 10
PLAIN_BYTES = 7 << 20


def main():
    options = parse()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    ledger, crowds = Ledger(), []
    with FidServer(Path(os.environ["SCRATCH"], "data")) as server:
        try:
            use(server, ledger, options.seconds, "undisturbed")
            for name, head in hostile_heads(server).items():
                crowds.append(Crowd(server.volume, head, options.connections))
                crowds[-1].wait_until_full()
                use(server, ledger, options.seconds, f"and {options.connections} {name}")
        finally:
            for crowd in crowds:
                crowd.stop()


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--connections", type=int, default=2000)
    parser.add_argument("--seconds", type=float, default=15)
    return parser.parse_args()


def hostile_heads(server):
    """What each kind sends before it falls silent."""
    zipped, plain = assign(server, 2)
    data = gzip.compress(bytes(PLAIN_BYTES))
    for fid, sent, headers in ((zipped, data, {"Content-Encoding": "gzip"}), (plain, os.urandom(3 << 20), {})):
        status, _, answer = request(server.volume, "PUT", f"/{fid}", sent, headers)
        if status != 201:
            raise ScriptError(f"PUT /{fid}: {status} {answer!r}")
    put = f"PUT /{assign(server, 1)[0]} HTTP/1.1\r\nHost: a\r\nContent-Length: 1048576\r\n\r\n"
    return {
        "bodies that do not come": [put + "x", put + "x" * (63 << 10)],
        "answers that nobody takes": [f"GET /{fid} HTTP/1.1\r\nHost: a\r\n\r\n" for fid in (zipped, plain)],
        "heads without an end": ["GET / HTTP/1.1\r\nHos"],
    }


class Crowd(threading.Thread):
    """Connections of one kind, until stopped."""

    def __init__(self, address, heads, count):
        super().__init__(daemon=True)
        host, port = address.split(":")
        self.address, self.heads, self.count = (host, int(port)), heads, count
        self.sockets, self.stopping = [], threading.Event()
        self.start()

    def run(self):
        while not self.stopping.is_set():
            self.sockets = [one for one in self.sockets if not is_closed(one)]
            for number in range(len(self.sockets), self.count):
                one = socket.socket()
                # What the kernel takes for a client is none of the server's.
                one.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                one.connect(self.address)
                one.sendall(self.heads[number % len(self.heads)].encode())
                self.sockets.append(one)
            time.sleep(1)

    def wait_until_full(self):
        while len(self.sockets) < self.count:
            time.sleep(0.05)

    def stop(self):
        self.stopping.set()
        self.join()
        for one in self.sockets:
            one.close()


def is_closed(one):
    """Whether the server has ended the connection; data that it sent stays where it is."""
    try:
        return one.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT) == b""
    except BlockingIOError:
        return False
    except OSError:
        return True


def use(server, ledger, seconds, what):
    api = FidApi(lambda: [server.master], limit_s=REQUEST_LIMIT_S)
    with BackgroundLoad(ledger, [api] * CLIENTS, PAUSE_S) as load:
        time.sleep(seconds)
    say(f"{what}: {load.summary()}; {server.resident_bytes() >> 20} MiB")
    if load.failed or not load.succeeded:
        raise ScriptError(f"requests failed: {load.failed[:5]}")


if __name__ == "__main__":
    try:
        main()
    except ScriptError as error:
        say(f"FAILED: {error}")
        sys.exit(1)
