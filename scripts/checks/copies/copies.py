"""Plays seeded histories of replication, imports and mirrors, and compares every claim with what boto3 finds.

    scripts/check copies [--seeds A..B,N,...] [--minutes N] [--jobs N] [--under-load WRITES]

Two seeds in three replicate a bucket, to MinIO or to dulse. Their steps are uploads, deletes, purges, tags and holds,
changes at the destination, stops of either end, a rollback with its rebuild, `s3 apply`, replication in the other
direction, and a failback. The third mirrors a cluster onto a small disk while its replication changes, collections are
deleted, a server is rolled back and data is lost, and then promotes or restores the mirror.

Whenever dulse says that a copy has caught up, is complete or is healthy, both ends are read and must agree. Every
refusal must end once its advice is followed.

    --seeds A..B         from A up to, but not including, B, or single seeds; 0..200 by default
    --minutes N          begin no seed after this time, or after a violation
    --jobs N             seeds at a time; 4 for each core by default
    --under-load WRITES  play another history, by default once: replication to MinIO and to dulse while each end is
                         killed during so many writes, at least 100. Every version must arrive in order. Needs openssl

Exit 1 on a violation, whose steps are printed. Needs iproute2, and root or user namespaces: each seed runs in a network
namespace with only loopback. MINIO names a binary to use instead of the pinned one.
"""

import argparse
import os
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import Random

from copies_mirror import MirrorHistory
from copies_replication import ReplicationHistory
from copies_stores import Site
from copies_under_load import play_under_load

from entry import positive, run_check
from programs import find_program
from s3_endpoints import Minio
from seeds import Journal, parse_seeds, play_seeds

JOBS_PER_CORE = 4
MIN_WRITES = 100
TO_MINIO, TO_DULSE, MIRROR = KINDS = range(3)


def play(minio: str, journal: Journal, directory: Path) -> None:
    kind, other = journal.seed % len(KINDS), directory / "destination"
    with ExitStack() as stack:
        if kind == MIRROR:
            MirrorHistory(Random(journal.seed), directory, journal, stack).play()
        else:
            destination = stack.enter_context(Minio(other, minio) if kind == TO_MINIO else Site(other))
            ReplicationHistory(journal.seed, directory, destination, journal, stack).play()


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/check copies")
    parser.add_argument("--seeds", type=parse_seeds)
    parser.add_argument("--minutes", type=positive(float))
    parser.add_argument("--under-load", type=int)
    parser.add_argument("--jobs", type=positive(int), default=JOBS_PER_CORE * len(os.sched_getaffinity(0)))
    options = parser.parse_args()
    if is_loaded := options.under_load is not None:
        if options.under_load < MIN_WRITES:
            parser.error(f"--under-load needs at least {MIN_WRITES} writes")
        command, seeds = f"copies --under-load {options.under_load}", options.seeds or [0]
        history = partial(play_under_load, find_program("minio"), options.under_load)
    else:
        command, seeds = "copies", options.seeds or range(200)
        history = partial(play, find_program("minio") if any(seed % len(KINDS) == TO_MINIO for seed in seeds) else "")
    journals = play_seeds(command, history, seeds, options.jobs, verbose=is_loaded, minutes=options.minutes)
    return int(any(journal.kind for journal in journals))


if __name__ == "__main__":
    run_check(main)
