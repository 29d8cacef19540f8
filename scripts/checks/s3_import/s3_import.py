"""Imports from a MinIO that takes writes, and from SeaweedFS, Garage and Ceph, whose keys are hard to list.

    scripts/check s3-import [--objects 100000] [--large-mib 5120] [--seeds 0..100] PART...

    benchmark   an import of all of MinIO's versions is timed beside `mc mirror` of the current ones, each into an
                empty dulse
    cut-over    the import from MinIO is killed twice under writes, resumed, repeated with `--delete --verify`, and
                compared through boto3
    seaweedfs   each seed writes siblings such as a/, a-b/ and a.b/ around the end of a page, with or without
                versions. It imports them with `--delete`, changes them, and imports again
                boto3 writes them with its default settings, and one of them in parts
    seaweedfs-oldest, ceph
                the same, from SeaweedFS 4.09, and from Debian's ceph-mon, ceph-osd and radosgw
    garage      the same, without versions

No import from MinIO may take 512 MiB of memory. Its objects have up to 4 KiB; half are in versioned buckets, and a
tenth each have tags or are in a bucket with object lock. They need 15 GB of disk space.

After an import of a seed that exits with 0, dulse must have exactly the versions that were written, in their order. The
check's own record decides that, and never the source's listing. Nine in ten seeds must exit with 0.

Needs GNU time, iproute2, micromamba, and root or user namespaces: everything runs in a network namespace that has only
loopback. MC, MINIO, WEED, WEED_OLDEST and GARAGE name binaries to use instead of pinned ones.
"""

import argparse
import itertools
import os
import time
from pathlib import Path

from botocore.exceptions import ClientError
from import_comparison import differences
from import_destination import empty_dulse
from import_source import SMALL_BUCKETS, fill, key_of, writing
from peer_seeds import import_seeds
from peer_stores import PEERS, find_peer

from costs import record_cost
from entry import run_check
from expectations import Expectations
from isolation import isolate
from launcher import run
from minio_client import Alias, Mc
from programs import find_program
from s3_client import S3
from s3_endpoints import ACCESS_KEY, SECRET_KEY, Minio
from seeds import parse_seeds

MINIO_PARTS = ["benchmark", "cut-over"]
PARTS = [*MINIO_PARTS, *PEERS]
MAX_MEMORY_MIB = 512
MAX_SHOWN_DIFFERENCES = 20
BUCKET_FLAGS = {"locked": ["--with-lock"], "versioned": ["--with-versioning"]}
WORKLOADS = {"small objects": SMALL_BUCKETS, "large object": ["large"]}


def benchmark(scratch: Path, source: S3, mc_program: str, expect: Expectations) -> None:
    for workload, buckets in WORKLOADS.items():
        with empty_dulse(scratch / "imported", source.address) as dulse:
            imported, _ = dulse.run_import(*buckets)
            current = [source.at(dulse.address).keys(bucket).keys() for bucket in buckets]
        with empty_dulse(scratch / "mirrored", source.address) as dulse:
            addresses = {"minio": source.address, "dulse": dulse.address}
            aliases = {name: Alias(address, ACCESS_KEY, SECRET_KEY) for name, address in addresses.items()}
            mc = Mc(mc_program, dulse.directory / "mc", aliases)
            for bucket in buckets:
                mc.run("mb", *BUCKET_FLAGS.get(bucket, []), f"dulse/{bucket}")
            runs = [
                dulse.measure(*mc.invocation(["mirror", "--quiet", f"minio/{it}", f"dulse/{it}"])) for it in buckets
            ]
            mirrored = [source.at(dulse.address).keys(bucket).keys() for bucket in buckets]
        seconds, peak_mib = sum(each.seconds for each in runs), max(each.peak_mib for each in runs)
        print(
            f"{workload}: import {imported.seconds:.1f} s, {imported.peak_mib:.0f} MiB;"
            f" mc mirror {seconds:.1f} s, {peak_mib:.0f} MiB",
            flush=True,
        )
        expect.equal(f"{workload}: both have copied the same keys", mirrored == current, True)
        record_cost(f"import of the {workload}, s", imported.seconds)
        expect.equal(f"{workload}: the import's memory is within its limit", imported.peak_mib < MAX_MEMORY_MIB, True)


def cut_over(scratch: Path, source: S3, objects: int, expect: Expectations) -> None:
    with empty_dulse(scratch / "dulse", source.address) as dulse:

        def lists_a_key(bucket: str, query: str) -> bool:
            status, _, body = source.at(dulse.address).call("GET", bucket, query=query)
            return bool(status == 200 and b"<Key>" in body)

        with writing(source, objects):
            dulse.kill_import("within the large object", lambda: lists_a_key("large", "uploads"))
            midway = f"max-keys=1&marker={key_of(objects // 3)}"
            dulse.kill_import("within the versioned bucket", lambda: lists_a_key("versioned", midway))
            resumed, counts = dulse.run_import()
            expect.equal("the third run copies only the rest", 0 < counts["copied"] < counts["listed"] / 2, True)
        final, counts = dulse.run_import("--delete", "--verify")
        expect.equal("verified versions", counts["verified"], counts["listed"])
        for work in ("copied", "updated", "deleted"):
            expect.equal(f"the writer has left something to be {work}", counts[work] > 0, True)
        expect.equal("memory is within its limit", max(resumed.peak_mib, final.peak_mib) < MAX_MEMORY_MIB, True)
        expect.equal("an upload is left", lists_a_key("large", "uploads"), False)
        found = itertools.islice(differences((source.address, dulse.address)), MAX_SHOWN_DIFFERENCES)
        expect.equal("differences", list(found), [])


def from_minio(scratch: Path, programs: dict[str, str], args: argparse.Namespace, expect: Expectations) -> None:
    started = time.monotonic()
    with Minio(scratch / "minio", programs["minio"]) as server:
        source = server.s3
        fill(source, server.boto, args.objects, args.large_mib << 20)
        print(f"filled MinIO in {time.monotonic() - started:.0f} s", flush=True)
        if "benchmark" in args.names:
            benchmark(scratch, source, programs["mc"], expect)
        if "cut-over" in args.names:
            cut_over(scratch, source, args.objects, expect)


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/check s3-import")
    parser.add_argument("--objects", type=int, default=100_000)
    parser.add_argument("--large-mib", type=int, default=5120)
    parser.add_argument("--seeds", type=parse_seeds, default="0..100")
    parser.add_argument("names", nargs="+", metavar="PART")
    args = parser.parse_args()
    names = args.names
    if unknown := [name for name in names if name not in PARTS]:
        parser.error(f"unknown part {unknown[0]!r}: choose from {', '.join(PARTS)}")
    if args.objects < 3000 or args.large_mib < 200:
        parser.error("with fewer than 3000 objects or 200 MiB, the import ends before it can be killed")
    peers = [name for name in PEERS if name in names]
    needs_minio = any(name in MINIO_PARTS for name in names)
    programs = {name: find_peer(name) for name in peers}
    if needs_minio:
        programs |= {name: find_program(name) for name in ("mc", "minio")}
    scratch = Path(os.environ["SCRATCH"])
    isolate(scratch)
    expect, started = Expectations(), time.monotonic()
    if needs_minio:
        from_minio(scratch, programs, args, expect)
    if peers:
        # On a disk, syncs would take most of the time.
        run("mount", "-t", "tmpfs", "tmpfs", scratch)
    for name in peers:
        import_seeds(scratch, name, programs[name], args.seeds, expect)
    print(f"{expect.met} expectations met, {expect.violated} violated, in {time.monotonic() - started:.0f} s")
    return 1 if expect.violated else 0


if __name__ == "__main__":
    run_check(main, ClientError)
