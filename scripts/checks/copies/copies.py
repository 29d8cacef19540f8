"""Plays seeded histories of replication, imports and mirrors, and compares every claim with what boto3 finds.

    scripts/check copies [--seeds A..B,N,...] [--jobs N]

Two seeds in three replicate a bucket, to MinIO or to dulse. Their steps are uploads, deletes, purges, tags and holds,
changes at the destination, stops of either end, a rollback with its rebuild, `s3 apply`, replication in the other
direction, and a failback. The third mirrors a cluster onto a small disk while its replication changes, collections are
deleted, a server is rolled back and data is lost, and then promotes or restores the mirror.

Whenever dulse says that a copy has caught up, is complete or is healthy, both ends are read and must agree. Every
refusal must end once its advice is followed.

    --seeds A..B   from A up to, but not including, B, or single seeds; 0..200 by default
    --jobs N       seeds at a time; 4 for each core by default

Exit 1 on a violation, whose steps are printed. Needs iproute2, and root or user namespaces: each job runs in a network
namespace with only loopback. MINIO names a binary to use instead of the pinned one.
"""

import argparse
import multiprocessing
import os
import shutil
import signal
import sys
import time
import traceback
from collections import Counter
from contextlib import ExitStack
from multiprocessing.queues import Queue
from pathlib import Path
from random import Random

from copies_mirror import MirrorHistory
from copies_replication import ReplicationHistory
from copies_stores import Dulse, Journal, Minio, Store, Violation

from isolation import isolate
from process import ScriptError
from programs import find_program
from seeds import parse_seeds

JOBS_PER_CORE = 4
SEED_LIMIT_S = 600
# The seed, the kind of its violation or None, its steps, and the number of claims that were compared.
Result = tuple[int, str | None, str, int]


def play(seed: int, scratch: Path, other_ends: list[Store]) -> Result:
    journal, directory, kind = Journal(), scratch / str(seed), None
    directory.mkdir()
    try:
        with ExitStack() as stack:
            if seed % 3 < len(other_ends):
                ReplicationHistory(seed, directory, other_ends[seed % 3], journal, stack).play()
            else:
                MirrorHistory(Random(seed), directory, journal, stack).play()
    except Violation as violation:
        kind = violation.kind
        journal.note(str(violation))
    except Exception:
        kind = "error"
        journal.note(traceback.format_exc())
    shutil.rmtree(directory)
    return seed, kind, "\n".join(journal.lines), journal.claims


def work(job: int, minio: str, seeds: "Queue[int | None]", results: "Queue[Result]") -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    scratch = Path(os.environ["SCRATCH"]) / f"job{job}"
    scratch.mkdir()
    isolate(scratch)
    with Minio(scratch / "minio", minio) as first, Dulse(scratch / "dulse") as second:
        while (seed := seeds.get()) is not None:
            results.put(play(seed, scratch, [first, second]))


def main() -> int:
    signal.signal(signal.SIGINT, signal.default_int_handler)
    parser = argparse.ArgumentParser(prog="scripts/check copies")
    parser.add_argument("--seeds", type=parse_seeds, default=list(range(200)))
    parser.add_argument("--jobs", type=int, default=JOBS_PER_CORE * len(os.sched_getaffinity(0)))
    options, minio, began = parser.parse_args(), find_program("minio"), time.monotonic()
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    context, jobs = multiprocessing.get_context("fork"), min(options.jobs, len(options.seeds))
    seeds: Queue[int | None] = context.Queue()
    results: Queue[Result] = context.Queue()
    workers = [context.Process(target=work, args=(job, minio, seeds, results)) for job in range(jobs)]
    failed, claims = dict[int, str](), 0
    for worker in workers:
        worker.start()
    try:
        for item in [*options.seeds, *[None] * jobs]:
            seeds.put(item)
        for _ in options.seeds:
            seed, kind, steps, compared = results.get(timeout=SEED_LIMIT_S)
            claims += compared
            if kind:
                failed[seed] = kind
                print(f"seed {seed}: {kind}\n{steps}\n  replay: scripts/check copies --seeds {seed}\n", flush=True)
    finally:
        for worker in workers:
            worker.terminate()
            worker.join()
    for kind, count in Counter(failed.values()).most_common():
        print(f"{count:4} {kind}: seeds {', '.join(str(seed) for seed in sorted(failed) if failed[seed] == kind)}")
    print(
        f"{len(options.seeds)} seeds, {len(failed)} failed; {claims} claims compared; {time.monotonic() - began:.0f} s"
    )
    return 1 if failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (ScriptError, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted")
