"""Measures large uploads to /submit, the commands on files by fid, and what saving deleted files adds to a vacuum.

    scripts/check fid-files [--only kill|submit|ls|vacuum|commands|saved]... [--scale 0.01]

kill      3 GB by curl with --memory-limit 256MB, while a volume server is killed. Exit 1 unless it reads back.
submit    1 GB by curl, against `dulse put`.
ls        One and ten million files: time and memory. Then the p99 of fetches during a whole listing whose output is
          discarded, and for as long without one.
vacuum    A volume of which 30 % is deleted, with and without --keep-deleted.
commands  The time of each command that lists, deletes, undeletes or erases, for small files and for photos.
saved     The server's CPU for an undelete of 10,000 files, beside 3,000 other saved files and beside none.
"""

import argparse
import contextlib
import filecmp
import json
import os
import random
import shutil
import signal
import statistics
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from dulse_process import Dulse
from entry import positive, run_check
from launcher import Process, environment, run
from process import ScriptError
from servers import request, say
from wrk_load import Load

MB = 10**6
ROUNDS = 5
COOKIE = 0x12345678
LISTING_LIMIT_S = 3600


def random_file(path: Path, size: int) -> Path:
    with path.open("wb") as file:
        for start in range(0, size, 16 * MB):
            file.write(os.urandom(min(16 * MB, size - start)))
    return path


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def curl_submit(server: Dulse, file: Path) -> list[str]:
    return ["curl", "-fsS", "-F", f"file=@{file}", f"http://{server.master}/submit"]


def kill(scratch: Path, scale: float) -> None:
    size = max(int(3000 * MB * scale), 300 * MB)
    film, limit = random_file(scratch / "film", size), "--memory-limit=256MB"
    with contextlib.ExitStack() as stack:
        master = stack.enter_context(Dulse(scratch / "master", limit, "--default-replication=001", role="master"))
        servers = [Dulse(scratch / f"volume{n}", limit, f"--master={master.master}", role="volume") for n in range(3)]
        for server in servers:
            stack.enter_context(server)
        with subprocess.Popen(curl_submit(master, film), stdout=subprocess.PIPE) as upload:

            def stored_bytes(server: Dulse) -> int:
                return sum(path.stat().st_size for path in server.directory.glob("*.dat"))

            master.wait_until("a fifth is stored", lambda: sum(map(stored_bytes, servers)) > 2 * size // 5, 600)
            servers.sort(key=stored_bytes)
            servers.pop().kill9()
            was_running, response = upload.poll() is None, upload.communicate(timeout=1200)[0]
        if upload.returncode or not was_running:
            raise ScriptError("the upload has failed" if was_running else "the upload ended before the kill")
        fid = json.loads(response)["fid"]
        run("curl", "-fsS", "-o", scratch / "read", f"http://{servers[0].volume}/{fid}")
        with film.open("rb") as original:
            for start in random.sample(range(size - 40 * MB), 4):
                headers = {"Range": f"bytes={start}-{start + 40 * MB - 1}"}
                original.seek(start)
                if request(servers[1].volume, "GET", f"/{fid}", headers=headers)[2] != original.read(40 * MB):
                    raise ScriptError(f"the range from {start} differs")
        if not filecmp.cmp(film, scratch / "read", shallow=False):
            raise ScriptError("the file differs")
        peaks = ", ".join(f"{process.memory_bytes() / MB:.0f}" for process in (master, *servers))
        say(f"{size // MB} MB read back whole and by range; peak MB of the master and the two survivors: {peaks}")


def submit(scratch: Path, scale: float) -> None:
    size = max(int(1000 * MB * scale), 300 * MB)
    film = random_file(scratch / "film", size)
    with Dulse(scratch / "server") as server:
        rounds = [
            (timed(lambda: run(*curl_submit(server, film))), timed(lambda: server.admin("put", film)))
            for _ in range(ROUNDS)
        ]
    by_curl, by_put = map(statistics.median, zip(*rounds, strict=True))
    say(f"{size // MB} MB: /submit {by_curl:.2f} s, dulse put {by_put:.2f} s, ratio {by_curl / by_put:.2f}")


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def write_volume(directory: Path, volume: int, files: int, size: int) -> list[str]:
    """Writes a volume for a server to adopt, much faster than uploads would. Returns its fids."""
    data, name = random.randbytes(size), b"photo.jpg"
    body = struct.pack(">I", size) + data + bytes([2, len(name)]) + name
    rest = struct.pack(">I", len(body)) + body + struct.pack(">IQ", crc32c(data), time.time_ns())
    rest += bytes(8 - (12 + len(rest)) % 8)
    keys = range(volume * files + 1, (volume + 1) * files + 1)
    directory.mkdir(exist_ok=True)
    with (directory / f"{volume}.dat").open("wb") as dat, (directory / f"{volume}.idx").open("wb") as idx:
        offset = dat.write(bytes([3, 0, 0, 0, 0, 0, 0, 0]))
        for key in keys:
            idx.write(struct.pack(">QII", key, offset // 8, len(body)))
            offset += dat.write(struct.pack(">IQ", COOKIE, key) + rest)
    return [f"{volume},{key:x}{COOKIE:08x}" for key in keys]


def fetch_p99_ms(server: Dulse, scratch: Path, fids: list[str], meanwhile: Callable[[], object]) -> tuple[float, float]:
    """Also returns the seconds that `meanwhile` took."""
    load = Load(server, scratch, "gets", fids, LISTING_LIMIT_S, connections=8, pace_ms=2)
    try:
        # Until wrk has read its fids, the signal would end it without a report.
        time.sleep(0.5)
        seconds = timed(meanwhile)
    finally:
        load.process.send_signal(signal.SIGINT)
    return float(load.counts()["p99_ms"]), seconds


def require_lines(path: Path, count: int) -> None:
    with path.open("rb") as lines:
        if (listed := sum(1 for _ in lines)) != count:
            raise ScriptError(f"{listed} files were listed, of {count}")
    path.unlink()


def list_files(scratch: Path, volumes: int, files: int) -> float:
    directory, total = scratch / f"{volumes}-volumes", volumes * files
    fids = [fid for volume in range(1, volumes + 1) for fid in write_volume(directory, volume, files, 100)[::100]]
    os.sync()
    with Dulse(directory) as server:
        server.admin("cluster", "wait", "--healthy")
        listing = Process(scratch / "ls.log", [server.binary, "ls", f"--master={server.master}"], environment())
        seconds, peak_bytes = listing.run_measured(LISTING_LIMIT_S)
        require_lines(listing.log_path, total)
        run_listing = partial(subprocess.run, listing.command, env=listing.env, stdout=subprocess.DEVNULL, check=True)
        beside, paced_seconds = fetch_p99_ms(server, scratch, fids, run_listing)
        alone, _ = fetch_p99_ms(server, scratch, fids, lambda: time.sleep(paced_seconds))
    say(f"ls of {total} files: {seconds:.1f} s, {peak_bytes / MB:.0f} MB")
    say(f"  p99 of fetches: {alone:.2f} ms alone, {beside:.2f} ms beside it, which then takes {paced_seconds:.1f} s")
    return seconds


def ls(scratch: Path, scale: float) -> None:
    few, many = (list_files(scratch, volumes, int(250_000 * scale)) for volumes in (4, 40))
    say(f"ten times the files take {many / few:.1f} times as long")


def delete(server: Dulse, fids: list[str]) -> None:
    for start in range(0, len(fids), 10_000):
        server.admin("delete", *fids[start : start + 10_000])


def vacuum_seconds(scratch: Path, keep: str, files: int, size: int) -> float:
    with tempfile.TemporaryDirectory(dir=scratch) as name:
        fids = write_volume(Path(name) / "data", 1, files, size)
        with Dulse(Path(name) / "data", f"--keep-deleted={keep}") as server:
            server.admin("cluster", "wait", "--healthy")
            delete(server, random.Random(1).sample(fids, files * 3 // 10))
            os.sync()
            return timed(lambda: server.admin("volume", "vacuum", "--garbage-threshold=0"))


def vacuum(scratch: Path, scale: float) -> None:
    for files, size in ((int(5_000 * scale), 128 << 10), (int(50_000 * scale), 4 << 10)):
        rounds = [[vacuum_seconds(scratch, keep, files, size) for keep in ("0", "3d")] for _ in range(ROUNDS)]
        plain, saving = map(statistics.median, zip(*rounds, strict=True))
        times = f"{plain:.2f} s, saving {saving:.2f} s, ratio {saving / plain:.2f}"
        say(f"vacuum of {files} files of {size} bytes: {times}")


def since_now() -> str:
    """The history of an adopted volume begins with its adoption, so a range must not begin earlier."""
    return f"--since={datetime.now(UTC).isoformat()}"


def time_commands(directory: Path, files: int, size: int) -> None:
    fids = write_volume(directory, 1, files, size)
    wanted = directory.with_suffix(".txt")
    wanted.write_text("\n".join(fids), encoding="ascii")
    with Dulse(directory) as server:
        server.admin("cluster", "wait", "--healthy")
        since = since_now()
        steps: dict[str, Callable[[], object]] = {
            "ls": lambda: server.admin("ls"),
            "ls --compare": lambda: server.admin("ls", "--compare", wanted),
            "delete": lambda: delete(server, fids),
            "volume vacuum": lambda: server.admin("volume", "vacuum"),
            "ls --deleted": lambda: server.admin("ls", "--deleted", since),
            "undelete of one": lambda: server.admin("undelete", fids[-1]),
            "undelete --since": lambda: server.admin("undelete", since),
            "volume vacuum --erase": lambda: server.admin("volume", "vacuum", "--erase"),
        }
        say(f"{files} files of {size} bytes:")
        for name, step in steps.items():
            os.sync()
            say(f"  {name}: {timed(step):.2f} s")
        if (listed := server.admin("ls").count("photo.jpg")) != files:
            raise ScriptError(f"{listed} files are back, of {files}")


def commands(scratch: Path, scale: float) -> None:
    for files, size in ((int(100_000 * scale), 4 << 10), (int(5_000 * scale), 128 << 10)):
        time_commands(scratch / str(size), files, size)


def undelete_cpu_seconds(scratch: Path, files: int, saved_files: int) -> float:
    with tempfile.TemporaryDirectory(dir=scratch) as name:
        directory = Path(name) / "data"
        first, *fids = write_volume(directory, 1, files + 1, 4 << 10)
        with Dulse(directory) as server:
            server.admin("cluster", "wait", "--healthy")
            delete(server, [first])
            server.admin("volume", "vacuum", "--garbage-threshold=0")
            (original,) = directory.glob("trash/*.saved")
            for number in range(1, saved_files + 1):
                shutil.copyfile(original, original.with_name(f"1.{time.time_ns() - number * 10**10}.saved"))
            original.unlink()
            since = since_now()
            delete(server, fids)
            server.admin("volume", "vacuum", "--garbage-threshold=0")
            before: float = server.cpu_seconds()
            if f"{files} restored" not in server.admin("undelete", since):
                raise ScriptError("not all files are back")
            return float(server.cpu_seconds()) - before


def saved(scratch: Path, scale: float) -> None:
    files, others = int(10_000 * scale), int(3_000 * scale)
    rounds = [[undelete_cpu_seconds(scratch, files, count) for count in (0, others)] for _ in range(ROUNDS)]
    alone, beside = map(statistics.median, zip(*rounds, strict=True))
    say(f"undelete of {files} files: {alone:.2f} s of CPU, and {beside:.2f} s beside {others} saved files")


def main() -> None:
    parts = {part.__name__: part for part in (kill, submit, ls, vacuum, commands, saved)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", action="append", choices=parts)
    parser.add_argument("--scale", type=positive(float), default=1, help="a factor for the amounts of data")
    arguments = parser.parse_args()
    for name in arguments.only or parts:
        with tempfile.TemporaryDirectory(dir=os.environ.get("SCRATCH")) as scratch:
            parts[name](Path(scratch), arguments.scale)


if __name__ == "__main__":
    run_check(main)
