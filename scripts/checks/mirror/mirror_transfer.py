"""Measures what a mirror's round transfers after a few writes to large volumes.

    scripts/check mirror-transfer [--stored-mb 10000] [--written-mb 10]

Every volume gets some of the writes. The bytes are counted on the mirror's network interface, in both directions
and with TCP and TLS. Exit 1 if they exceed the catalog's new files and 1.2 times the writes. Needs root, iproute2,
and twice --stored-mb of disk space.
"""

import argparse
import time

from mirror_site import MANUAL, Site, two_sites

import backup_catalog
from entry import run_check
from process import ScriptError
from servers import say

MB = 1_000_000
MAX_OVERHEAD = 1.2
WRITE_BYTES = 10_000
TARGETS = ["--s3", *(f"--collection c{number}" for number in range(9))]


def write(site: Site, total_bytes: int, object_bytes: int) -> None:
    count = total_bytes // object_bytes // len(TARGETS)
    for target in TARGETS:
        site.admin(f"benchmark --keep {target} --size {object_bytes}B --count {count}")


def interface_bytes(site: Site) -> int:
    return sum(map(int, site.run("cat /sys/class/net/eth0/statistics/[rt]x_bytes").split()))


def catalog_sizes(mirror: Site) -> dict[tuple[int, int], int]:
    """By inode and time, which tell a file that a round has written from one that it has kept."""
    files = (path.stat() for path in backup_catalog.files(mirror.directory / "mirror"))
    return {(file.st_ino, file.st_mtime_ns): file.st_size for file in files}


def measure_round(mirror: Site, label: str) -> int:
    """Returns the bytes that were transferred besides the catalog."""
    began, before = time.monotonic(), interface_bytes(mirror)
    earlier = catalog_sizes(mirror)
    mirror.run(MANUAL.last_round)
    catalog = sum(size for file, size in catalog_sizes(mirror).items() if file not in earlier)
    transferred = interface_bytes(mirror) - before - catalog
    say(f"{label}: {transferred / MB:.2f} MB and {catalog / MB:.2f} MB of catalog, {time.monotonic() - began:.1f} s")
    return transferred


def volume_sizes(mirror: Site) -> dict[int, int]:
    return {volume["id"]: volume["files"][0]["bytes"] for volume in mirror.manifest()["volumes"]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stored-mb", type=int, default=10_000)
    parser.add_argument("--written-mb", type=int, default=10)
    options = parser.parse_args()
    written = options.written_mb * MB
    with two_sites() as (site, mirror):
        site.start("server", "dulse server --dir /srv/data --repair-rate 1GB --min-free-space 500MB --max-volumes 100")
        site.await_lines("server", "ready")
        write(site, options.stored_mb * MB, MB)
        measure_round(mirror, "first round")
        measure_round(mirror, "without writes")
        before = volume_sizes(mirror)
        write(site, written, WRITE_BYTES)
        transferred = measure_round(mirror, f"after {options.written_mb} MB of writes")
        after = volume_sizes(mirror)
        grown = [volume for volume in before if after[volume] > before[volume]]
        say(f"{len(grown)} of {len(before)} volumes grew; they had {sum(before[it] for it in grown) / MB:.0f} MB")
        say(mirror.run("dulse cluster verify-backup /srv/mirror"))
        if sum(after[it] - before[it] for it in grown) < written:
            raise ScriptError("the existing volumes of the mirror did not get all of the writes")
        if transferred > written * MAX_OVERHEAD:
            raise ScriptError(f"the round transferred more than {MAX_OVERHEAD} times the writes")


if __name__ == "__main__":
    run_check(main)
