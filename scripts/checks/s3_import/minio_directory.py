"""Imports the directories of killed MinIO servers, and compares the result with what they served.

    scripts/check minio-directory [--seed 0] [--histories 200] [--minio oldest|newest] [PART...]

    histories   each seed, from --seed on, sends random requests to a bucket. Its versions arrive with their bytes,
                order, times, ETags, checksums, headers, tags and locks, and so do its settings
    takeover    each seed sets up a bucket and identities: odd names, leading slashes, policies with Denies, and MinIO's
                own lifecycle rules and events. Whatever a client could do on MinIO it can do on `dulse minio`, or the
                import has named it before it copied, and nobody can do more. A drive has 25 seeds, and some have a KMS
                key or --no-compat. dulse starts again after MinIO has repeated the set-up
    damage      flipped bits, and truncated or missing files, are named and fail the import. The seed places them
    restarts    a `dulse minio` that exits at a damaged object does not store its parts again at each start
    refusals    four drives, encrypted, compressed or tiered objects, and newer formats are refused before any copy
    resume      a killed import copies only the rest. MinIO then starts again, and its changes are imported

Without a name, all parts run. Without --minio, they run on the newest MinIO, and `takeover` also on the oldest. No
import may change MinIO's files. The requests of a history that differs are kept in target/checks/minio-directory.

Needs 3 GB of disk space, iproute2, micromamba, and root or user namespaces: everything runs in a network namespace
that has only loopback. MC, MINIO and MINIO_OLDEST name binaries to use instead of pinned ones.
"""

import argparse
import os
import time
from collections import Counter
from pathlib import Path

from botocore.exceptions import ClientError
from directory_comparison import record
from directory_damage import damage, restarts
from directory_history import History
from directory_refusals import refusals
from directory_scene import Scene
from directory_takeover import takeover
from import_source import call
from minio_drive import changed_files, file_states, import_command, import_drive

import s3_bulk
from dulse_process import Dulse
from entry import positive, run_check
from expectations import Expectations
from isolation import isolate
from launcher import Process
from programs import MINIO_RELEASES, find_program, read_version
from served_versions import Version

RESUMED_KEYS = 400
# With this many seeds, every kind of version must occur.
COVERING_SEEDS = 100


def kinds_of(version: Version, keys: set[str]) -> dict[str, bool]:
    return {
        "versions": True,
        "delete markers": version.marker,
        "noncurrent null": version.version_id == "null" and version.order > 0,
        "empty": version.size == 0 and not version.marker,
        "over 1 MiB": version.size > 1 << 20,
        "multipart": "-" in version.etag,
        "folders": version.key.endswith("/"),
        "below another key": any(version.key.startswith(f"{key}/") for key in keys),
        "with checksums": any(name.startswith("x-amz-checksum-") for name in version.headers),
        "tagged": bool(version.tags),
        "locked": "x-amz-object-lock-mode" in version.headers,
    }


def histories(scene: Scene) -> None:
    with scene.minio("histories") as minio:
        mc = scene.mc(minio)
        played = [History(seed, minio.boto, mc) for seed in scene.seeds]
        for history in played:
            history.play()
        served = [record(minio, history.bucket, history.written) for history in played]
    counts: Counter[str] = Counter()
    for bucket in served:
        counts.update({f"buckets with {name}": int(bool(value)) for name, value in bucket.settings.items()})
        for version in (it for versions in bucket.keys.values() for it in versions):
            counts.update(kinds_of(version, set(bucket.keys)))
    print("MinIO accepted", dict(sum((history.accepted for history in played), Counter[str]())))
    print("MinIO served", dict(counts))
    if len(played) >= COVERING_SEEDS:
        scene.expect.equal("what no history has", [kind for kind, count in counts.items() if not count], [])

    drive, total = minio.drives[0], counts["versions"]
    before = file_states(drive)
    scene.expect_import(drive, listed=total, copied=total)
    for history, bucket in zip(played, served, strict=True):
        if not scene.expect_same(bucket):
            Path(os.environ["CHECK_CACHE"], f"{bucket.name}.log").write_text("\n".join(history.steps))
    scene.expect_import(drive, "--verify", "--delete", verified=total, copied=0, updated=0, deleted=0)
    scene.expect.equal("changed files", changed_files(drive, before), set())


def resume(scene: Scene) -> None:
    bucket, dulse = "resumed", scene.dulse
    with scene.minio("resume") as minio:
        s3_bulk.store(minio.s3, bucket, RESUMED_KEYS)
        minio.boto.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        s3_bulk.store(minio.s3, bucket, RESUMED_KEYS)
        served = record(minio, bucket)
    drive = minio.drives[0]
    before, paths = file_states(drive), [s3_bulk.object_path(bucket, number) for number in range(3)]
    command = [*import_command(dulse, drive), "--concurrency=1"]
    with Process(scene.scratch / "import.log", command) as killed:
        killed.wait_until("it has copied a version", lambda: dulse.s3.call("HEAD", paths[-1])[0] == 200)
    outcome = import_drive(dulse, drive)
    scene.expect.equal("exit code after a kill", outcome.exit_code, 0)
    scene.expect.equal("only the rest is copied", 0 < outcome.counts.get("copied", 0) < 2 * RESUMED_KEYS, True)
    scene.expect_same(served)
    scene.expect.equal("changed files", changed_files(drive, before), set())

    with minio:
        call(minio.s3, "PUT", paths[0], b"newer")
        call(minio.s3, "DELETE", paths[1], query="versionId=null")
        tags = b"<Tagging><TagSet><Tag><Key>changed</Key><Value>yes</Value></Tag></TagSet></Tagging>"
        call(minio.s3, "PUT", paths[2], tags, query="tagging")
        served = record(minio, bucket)
    scene.expect_import(drive, "--verify", "--delete", copied=1, deleted=1, updated=1)
    scene.expect_same(served)


def main() -> int:
    parts = {part.__name__: part for part in (histories, takeover, damage, restarts, refusals, resume)}
    parser = argparse.ArgumentParser(prog="scripts/check minio-directory")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--histories", type=positive(int), default=200)
    parser.add_argument("--minio", choices=MINIO_RELEASES)
    parser.add_argument("names", nargs="*", metavar="PART")
    args = parser.parse_args()
    if unknown := [name for name in args.names if name not in parts]:
        parser.error(f"unknown part {unknown[0]!r}: choose from {', '.join(parts)}")
    names = list(dict.fromkeys(args.names or parts))
    runs = {args.minio or "newest": names}
    if not args.minio and "takeover" in names:
        runs["oldest"] = ["takeover"]
    programs = {release: find_program(MINIO_RELEASES[release]) for release in runs}
    scratch, mc = Path(os.environ["SCRATCH"]), find_program("mc")
    isolate(scratch)
    expect, started = Expectations(), time.monotonic()
    seeds = range(args.seed, args.seed + args.histories)
    for release, minio in programs.items():
        print("MinIO", read_version("minio", minio))
        (scratch / release).mkdir()
        with Dulse(scratch / release / "dulse") as dulse:
            for name in runs[release]:
                print(f"== {name}", flush=True)
                parts[name](Scene(scratch / release, minio, mc, dulse, seeds, expect))
    print(f"{expect.met} expectations met, {expect.violated} violated, in {time.monotonic() - started:.0f} s")
    return 1 if expect.violated else 0


if __name__ == "__main__":
    run_check(main, ClientError)
