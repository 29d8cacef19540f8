"""Measures latency and memory beside thousands of stalled connections.

    scripts/check hostile [--connections 2000] [--dir DIR]

The connections announce bodies and send little or nothing, take nothing of their responses, or never end a request's
head. Prints the p99 of other reads and writes beside the undisturbed one. Exit 1 if a request fails. Needs wrk.

Loads run in slices; the median of a few slices counts. Hostile connections that the server closes are
opened again.
"""

import argparse
import gzip
import os
import resource
import socket
import statistics
import sys
import threading
import time
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from costs import record_cost  # noqa: E402
from dulse_process import FidServer  # noqa: E402
from servers import ScriptError, assign, request, say  # noqa: E402
from wrk_load import Load, fresh_fids, write_body  # noqa: E402

SLICE_S = 4
SLICES = 5
RATE_PER_S = 1500
CLIENTS = 32
KEPT = 20_000
PLAIN_BYTES = 7 << 20


def main():
    options = parse()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    directory = os.path.join(options.dir, "hostile")
    server = FidServer(Path(directory, "data"))
    body = os.path.join(directory, "body")
    crowds = []
    try:
        server.start()
        write_body(body)
        load = Load(server, directory, "kept", fresh_fids(server, KEPT), SLICE_S, body=body)
        kept, _ = load.split(load.counts()["used"])
        heads = hostile_heads(server)
        slice_p99(server, directory, body, kept)
        undisturbed = median(server, directory, body, kept)
        report("undisturbed", undisturbed, memory_mb(server))
        for name, head in heads.items():
            crowds.append(Crowd(server.volume, head, options.connections))
            crowds[-1].wait_until_full()
            disturbed, memory = median(server, directory, body, kept), memory_mb(server)
            report(f"and {options.connections} {name}", disturbed, memory)
    finally:
        for crowd in crowds:
            crowd.stop()
        server.kill9()


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--connections", type=int, default=2000)
    parser.add_argument("--dir", default=os.environ.get("SCRATCH", "."))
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


def slice_p99(server, directory, body, kept):
    """The 99th percentiles of paced writes and reads, in milliseconds."""
    pace_ms = CLIENTS * 1000 // RATE_PER_S
    fids = fresh_fids(server, RATE_PER_S * SLICE_S * 2)
    puts = Load(server, directory, "puts", fids, SLICE_S, body=body, connections=CLIENTS, pace_ms=pace_ms)
    gets = Load(server, directory, "gets", kept, SLICE_S, script="get.lua", connections=CLIENTS, pace_ms=pace_ms)
    return gets.counts()["p99_ms"], puts.counts()["p99_ms"]


def median(server, directory, body, kept):
    slices = [slice_p99(server, directory, body, kept) for _ in range(SLICES)]
    return [statistics.median(of_one) for of_one in zip(*slices)]


def memory_mb(server):
    return server.resident_bytes() >> 20


def report(what, p99, memory):
    say(f"{what}: p99 of reads {p99[0]:.1f} ms, of writes {p99[1]:.1f} ms; {memory} MB")
    record_cost(f"{what}: p99 of reads, ms", p99[0], noise=1)
    record_cost(f"{what}: p99 of writes, ms", p99[1], noise=1)
    record_cost(f"{what}: memory, MB", memory)


if __name__ == "__main__":
    try:
        main()
    except ScriptError as error:
        say(f"FAILED: {error}")
        sys.exit(1)
