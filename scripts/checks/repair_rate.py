"""Measures the rate of repair, and read latency meanwhile.

    scripts/check repair-rate [--dir DIR] [--volumes 20] [--rate 50] [--drain | --moves]

A volume server with 20 volumes of 200 MB is lost, and the two others replace its replicas at 50 MB/s each. Needs 13 GB
of disk space. With --drain, it is drained instead. Between a fifth and four fifths of the work, the time left that the
status shows is compared with the truth.

With --moves, the primary replica of a volume of 200 MB, and then of 2 GB, moves three times instead. A client at each of
the three servers reads, overwrites and deletes a file in it. A failed request is an error.
"""

import argparse
import os
import random
import shutil
import statistics
import subprocess
import sys
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from costs import record_cost  # noqa: E402
from repair_rate_estimates import Estimates  # noqa: E402
from repair_rate_moves import measure_moves, three_servers  # noqa: E402
from servers import ScriptError, get_json, request  # noqa: E402

LIMIT_MB = 200
BODY = random.Random(1).randbytes(8 << 20)
SMALL = BODY[:4096]
SMALL_FILES = 500
WRITERS = 4
READERS = 2
UNDISTURBED_S = 10
LONGEST_S = 600


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dir", default=os.environ.get("SCRATCH", "."), help="where data is kept meanwhile")
    parser.add_argument("--volumes", type=int, default=20, help="that the lost server has")
    parser.add_argument("--rate", type=int, default=50, help="MB a second that each server may send")
    parser.add_argument("--drain", action="store_true", help="drain the server instead of losing it")
    parser.add_argument("--moves", action="store_true", help="measure the waits during moves")
    options = parser.parse_args()
    scratch = os.path.join(options.dir, f"repair-rate-{os.getpid()}")
    os.makedirs(scratch)
    if options.moves:
        try:
            return measure_moves(scratch, options.rate)
        finally:
            shutil.rmtree(scratch, ignore_errors=True)
    store = ["--max-volumes=200", f"--repair-rate={options.rate}MB"]
    masters = ["--default-replication=001", "--repair-delay=2s", f"--volume-size-limit={LIMIT_MB}MB"]
    with three_servers(scratch, store, masters) as (first, lost, _):
        play(first, lost, options)


def play(first, lost, options):
    small = [upload(first, "", SMALL) for _ in range(SMALL_FILES)]
    fill(first, lost, options.volumes * LIMIT_MB << 20)
    held = {v["id"]: v for v in volumes(first) if lost.volume in v["servers"]}
    senders = {}
    for volume in held.values():
        sender = next(url for url in volume["servers"] if url != lost.volume)
        senders[sender] = senders.get(sender, 0) + volume["size_bytes"]
    total, most = sum(senders.values()), max(senders.values())
    tell(f"{len(held)} volumes on the server that will be lost, {total >> 20} MB")

    before = Readers(first, small)
    time.sleep(UNDISTURBED_S)
    before_ms = before.stop()
    if options.drain:
        return measure_drain(first, lost)
    lost.kill9()
    while not get_json(first.master, "/ui/status.json")["capacity"]["repairs"]["copies"]:
        time.sleep(0.05)
    begin = time.monotonic()
    meanwhile = Readers(first, small)
    estimates = Estimates("repairs")
    while not set(estimates.note(health(first))["volumes"]) <= {"writable", "full"}:
        if time.monotonic() - begin > LONGEST_S:
            raise ScriptError(f"not within {LONGEST_S} s: {health(first)['volumes']}")
        time.sleep(0.2)
    took = time.monotonic() - begin
    estimates.report()
    meanwhile_ms = meanwhile.stop()

    part = most / took / (options.rate << 20)
    slower = meanwhile_ms / before_ms
    tell(f"all have two copies again after {took:.1f} s: {total / took / (1 << 20):.0f} MB/s in all, and the")
    tell(f"server with the most to send sent {part:.0%} of its {options.rate} MB/s")
    tell(f"p99 of reads: {before_ms:.1f} ms before, {meanwhile_ms:.1f} ms meanwhile, {slower:.1f} times that")
    record_cost("repair, in times of what its rate allows", 1 / part)
    record_cost("p99 of reads meanwhile, ms", meanwhile_ms, noise=1)


def measure_drain(first, drained):
    estimates = Estimates("moves")
    command = [os.environ["DULSE"], "cluster", "drain", drained.volume, "--master", first.master]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as drain:
        begin = time.monotonic()
        while drain.poll() is None:
            if time.monotonic() - begin > LONGEST_S:
                drain.kill()
                raise ScriptError(f"not drained within {LONGEST_S} s")
            estimates.note(health(first))
            time.sleep(0.2)
    estimates.report()


def fill(first, lost, wanted):
    """Uploads until the server has so many bytes."""
    is_full = threading.Event()

    def write():
        while not is_full.is_set():
            upload(first, f"?dataNode={lost.volume}", BODY)

    writers = [threading.Thread(target=write) for _ in range(WRITERS)]
    for writer in writers:
        writer.start()
    while sum(v["size_bytes"] for v in volumes(first) if lost.volume in v["servers"]) < wanted:
        time.sleep(0.5)
    is_full.set()
    for writer in writers:
        writer.join()
    time.sleep(2)


def upload(first, query, body):
    assigned = get_json(first.master, f"/dir/assign{query}")
    status, _, answer = request(assigned["url"], "PUT", f"/{assigned['fid']}", body)
    if status not in (201, 507):
        raise ScriptError(f"PUT {assigned['fid']}: {status} {answer[:200]!r}")
    return assigned["fid"]


def volumes(first):
    return get_json(first.master, "/ui/status.json")["volumes"]


def health(first):
    return get_json(first.master, "/cluster/health")


class Readers:
    """Read small files all the time, each from a server that has it."""

    def __init__(self, first, fids):
        self.first, self.fids, self.times, self.is_done = first, fids, [], False
        self.threads = [threading.Thread(target=self.read) for _ in range(READERS)]
        for thread in self.threads:
            thread.start()

    def read(self):
        while not self.is_done:
            fid = random.choice(self.fids)
            place = get_json(self.first.master, f"/dir/lookup?volumeId={fid}")["locations"][0]["url"]
            begin = time.monotonic()
            try:
                status, _, body = request(place, "GET", f"/{fid}")
            except OSError:
                continue
            if status == 200 and body == SMALL:
                self.times.append(time.monotonic() - begin)
            elif status != 503:
                raise ScriptError(f"GET {fid}: {status}")
            time.sleep(0.002)

    def stop(self):
        """The p99 in milliseconds."""
        self.is_done = True
        for thread in self.threads:
            thread.join()
        return statistics.quantiles(self.times, n=100)[98] * 1000


def tell(text):
    print(text, flush=True)


if __name__ == "__main__":
    try:
        main()
    except ScriptError as error:
        sys.exit(f"error: {error}")
