"""Measures a server with 10,000 collections: the p99 of uploads, memory, and the time to restart.

    scripts/check many-collections [--collections 10000] [--dir DIR]

Exit 1 if an upload fails or a file is lost. The hard limit on open files must allow two for each collection.
"""

import argparse
import json
import os
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from costs import record_cost  # noqa: E402
from dulse_process import FidServer  # noqa: E402
from servers import ScriptError, request  # noqa: E402

CLIENTS = 8
HEADERS = {"Content-Type": "application/octet-stream"}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--collections", type=int, default=10_000)
    parser.add_argument("--dir", default=os.environ.get("SCRATCH", "."), help="where data is kept meanwhile")
    options = parser.parse_args()
    scratch = os.path.join(options.dir, f"many-collections-{os.getpid()}")
    os.makedirs(scratch)
    server = FidServer(Path(scratch, "data"))
    try:
        server.start()
        empty = server.resident_bytes()
        numbers = range(options.collections)
        with ThreadPoolExecutor(CLIENTS) as clients:
            first = list(clients.map(lambda number: upload(server, number), numbers))
            again = list(clients.map(lambda number: upload(server, number), numbers))
        tell("the first file of each of", options.collections, "collections", first)
        tell("another one of each of", options.collections, "collections", again)
        memory = server.resident_bytes()
        print(f"memory: {memory >> 20} MiB, {empty >> 20} MiB before")
        server.kill9()
        began = time.monotonic()
        server.start()
        took = time.monotonic() - began
        print(f"after kill -9 it assigns again within {took:.2f} s")
        record_cost("memory, MiB", memory >> 20)
        record_cost("restart, s", took, noise=0.1)
        server.wait_until("the first file is read", lambda: is_read(server, *first[0]))
        if not all(is_read(server, *stored) for stored in first + again):
            raise ScriptError("a file is not read as it was written")
        print(f"{len(first) + len(again)} files are read as they were written")
    finally:
        server.kill9()
        shutil.rmtree(scratch, ignore_errors=True)


def upload(server, number):
    """The fid, the body, and how long it took."""
    body, begin = f"collection {number}".encode(), time.monotonic()
    status, _, answer = request(server.master, "POST", f"/submit?collection=c{number}", body, HEADERS)
    if status != 201:
        raise ScriptError(f"collection {number}: {status} {answer[:300]!r}")
    return json.loads(answer)["fid"], body, time.monotonic() - begin


def is_read(server, fid, body, _):
    return request(server.volume, "GET", f"/{fid}")[2] == body


def tell(what, count, unit, stored):
    times = sorted(took for _, _, took in stored)
    median, p99 = times[len(times) // 2], times[len(times) * 99 // 100]
    print(f"{what} {count} {unit}: median {median * 1000:.1f} ms, p99 {p99 * 1000:.1f} ms", flush=True)


if __name__ == "__main__":
    try:
        main()
    except ScriptError as error:
        sys.exit(f"error: {error}")
