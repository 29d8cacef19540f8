"""Stores files in 10,000 collections of one server, kills it, and reads them back.

    scripts/check many-collections [--collections 10000]

Exit 1 if an upload fails or a file is lost. The hard limit on open files must allow two for each collection.
"""

import argparse
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from dulse_process import FidServer  # noqa: E402
from file_ledger import FidApi, Ledger  # noqa: E402
from servers import ScriptError  # noqa: E402

CLIENTS = 8
FILES_EACH, FILE_BYTES = 2, 100


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--collections", type=int, default=10_000)
    options = parser.parse_args()
    ledger = Ledger()
    with FidServer(Path(os.environ["SCRATCH"], "data")) as server:
        apis = [FidApi(lambda: [server.master], f"collection=c{number}") for number in range(options.collections)]
        with ThreadPoolExecutor(CLIENTS) as clients:
            list(clients.map(lambda api: ledger.upload(api, FILE_BYTES), apis * FILES_EACH))
        print(f"memory: {server.resident_bytes() >> 20} MiB")
        server.crash()
        began = time.monotonic()
        server.start()
        print(f"after kill -9 it assigns again within {time.monotonic() - began:.2f} s")
        print(f"{ledger.read_all()} files are read as they were written")


if __name__ == "__main__":
    try:
        main()
    except ScriptError as error:
        sys.exit(f"error: {error}")
