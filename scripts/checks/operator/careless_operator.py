"""Puts small clusters through planned work, ordinary events and mistakes, and checks the status and requests.

    scripts/check operator [--seeds A..B,N,... | --quick] [--only KIND] [--minutes N] [--jobs N] [--skip STEP,...]
                           [--verbose]

Each seed starts a cluster in its own network namespace, with loopback addresses as machines. In all of them, dulse must
never discard the last copy of a file unasked.

A multiple of four has only planned work, four times: a server is added, drained or retired, or the cluster is balanced,
sometimes with slow syncs on every disk. Clients upload, read, overwrite and delete by fid and through S3, also on the
volumes that move, and never retry. No request may fail, `dulse status --check` must pass, and no finding may advise a
remedy. A failure during which this machine was too busy to run the servers is only counted.

Any other even seed has four ordinary events: a slow or busy disk, an election with slow syncs, a pause of one or all
processes, a cancelled or interrupted move or drain, a changed rack or address, or a planned restart during large S3
uploads. A disk may also be slow during another event, and counts as slow until the last sync that it holds has ended.
Clients upload and read throughout, and never retry. After each event, the cluster must become healthy within a minute
without a command, and must have raised no alarm about its data, directories or clocks. No request to a running server
may fail while a majority of the masters and enough volume servers run. Two kinds of request are only counted: an S3
write whose commit is cut off by a pause or a crash of the leader, and one during which this machine was too busy to run
the servers. If most are of the second kind, lower --jobs.

In even seeds, servers may have racks, and may advertise names.

A seed that leaves 3 when divided by 8 has a repair or a drain. Machines may have several disks, and some volumes a disk
type of their own. A machine is lost, also during its maintenance, or it crashes in a loop, loses a disk or is drained.
Meanwhile a replica may have a bad sector, or copies to some machines may fail. Within every five minutes, the bytes
that the disks lack must reach a new minimum, or a finding about those volumes must name a maintenance or a remedy that
works.

A seed that leaves 15 when divided by 16 is a history of files by fid. A user uploads by `/submit`, link and `put`, with
chunks and TTLs, and overwrites, deletes, undeletes, lists, compares, erases, backs up and restores. Meanwhile volumes
are vacuumed, encoded and moved, servers are drained, lost and killed, disks fill up, hours pass, and a volume server's
clock leaps. The oracle knows only what the user saw. An error must change no file unless its outcome is unknown, and
a command that exits with 0 must have done what the user expects, also on the disks.

Any other odd seed takes ten steps with uploads in between: wrong flags, emptied, copied, swapped and rolled-back
directories, misplaced volume files, stopped and frozen servers, hung and moved disks, blocked ports, growth, drains and
restarts. A step may come during the repair, drain or remedy of another. The remedies that the status prints must lead
to `healthy` or a named loss.

Except in histories of files, `healthy`, the tolerance, readiness and `wait --servers` are compared with what is
observed after each event or step, and after mistakes `safe-to-stop` with what follows a stop. A claim may be false for
30 seconds.

    --seeds A..B   from A up to, but not including, B, or single seeds; 0..300 by default
    --quick        a few seeds, for CI
    --only KIND    `growth` for the multiples of four, `ordinary` for the other even seeds, `repairs`, `files` or
                   `mistakes`
    --minutes N    begin no seed after this time, or after a violation
    --jobs N       seeds at a time; they mostly wait, so the default is 8 for each core
    --skip STEP    leave out steps or events, to shorten a failing history
    --verbose      print the steps and keep the logs of seeds that pass, too

Exit 1 on a violation, whose steps are printed and whose logs are kept in target/checks/operator/SEED. A seed repeats
its choices, but not the timing. Needs Linux 5.8, util-linux, iproute2, strace, and root or user namespaces.
Histories of files also need x86-64 and a C compiler.
"""

import argparse
import os
import resource
import shutil
import sys
import time
from functools import partial
from pathlib import Path

from operator_files.clocks import build_clock_library
from operator_files.history import FILE_STEPS, play_files
from operator_growth import play_growth
from operator_history import STEPS, play
from operator_nodes import allow_blocking
from operator_ordinary import play_ordinary
from operator_repairs import play_repairs
from operator_site import Site

from entry import positive
from launcher import run
from seeds import Journal, parse_seeds, play_seeds

DEFAULT_SEEDS = range(300)
# Mistakes in each starting shape, ordinary events, planned work, a repair, and files.
QUICK_SEEDS = (1, 2, 3, 4, 7, 13, 15, 21)
JOBS_PER_CORE = 8
KINDS = {
    "growth": play_growth,
    "ordinary": play_ordinary,
    "repairs": play_repairs,
    "files": play_files,
    "mistakes": play,
}


def kind_of(seed: int) -> str:
    if seed % 16 == 15:
        return "files"
    return "repairs" if seed % 8 == 3 else ("growth", "mistakes", "ordinary", "mistakes")[seed % 4]


def play_seed(options: argparse.Namespace, journal: Journal, scratch: Path) -> None:
    root, logs = scratch / "data", Path(os.environ["CHECK_CACHE"]) / str(journal.seed)
    shutil.rmtree(logs, ignore_errors=True)
    for directory in (root, logs):
        directory.mkdir()
    allow_blocking()
    # Syncs of many clusters would queue on one disk.
    run("mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", root)
    site = Site(journal.seed, root, logs)
    try:
        KINDS[kind_of(journal.seed)](site, options.skip)
    finally:
        site.close()
        journal.steps = [f"  logs: {logs}", *site.journal]
        journal.counts.update({"uploads": site.ledger.uploads, "destroyed by the operator": site.ledger.written_off})
        journal.counts.update({"rolled back before their mark": site.ledger.unprotected, **site.counts})
        files = sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file())
        (logs / "files.txt").write_text("\n".join(files) + "\n")
    if not options.verbose:
        shutil.rmtree(logs)


def parse_steps(text: str) -> set[int]:
    last = max(STEPS, FILE_STEPS)
    if not (steps := set(map(int, text.split(",")))) <= set(range(1, last + 1)):
        raise argparse.ArgumentTypeError(f"steps are numbered from 1 to {last}")
    return steps


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check operator")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--seeds", type=parse_seeds, default=DEFAULT_SEEDS)
    which.add_argument("--quick", dest="seeds", action="store_const", const=QUICK_SEEDS)
    parser.add_argument("--only", choices=KINDS)
    parser.add_argument("--minutes", type=positive(float))
    parser.add_argument("--jobs", type=positive(int), default=JOBS_PER_CORE * len(os.sched_getaffinity(0)))
    parser.add_argument("--skip", type=parse_steps, default=set())
    parser.add_argument("--verbose", action="store_true")
    options = parser.parse_args()
    if options.only:
        options.seeds = [seed for seed in options.seeds if kind_of(seed) == options.only]
    if not options.seeds:
        parser.error(f"--only {options.only} leaves no seed: --help says which seeds are of that kind")
    return options


def main() -> int:
    options, began = parse_options(), time.monotonic()
    if "files" in map(kind_of, options.seeds):
        build_clock_library()
    journals = play_seeds(
        "operator", partial(play_seed, options), options.seeds, options.jobs, options.verbose, options.minutes
    )
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    print(
        f"{time.monotonic() - began:.0f} s, and {(usage.ru_utime + usage.ru_stime) / len(journals):.1f} s of CPU a seed"
    )
    return int(any(journal.kind for journal in journals))


if __name__ == "__main__":
    sys.exit(main())
