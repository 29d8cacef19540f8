"""Kills one server, cuts its power, and fails, fills or wears its disk, and compares what is left with its responses.

    scripts/check disk-faults [SCENARIO...] [--rounds N] [--minutes N] [--clients N] [--seed N]
                              [--file-system ext4|xfs|btrfs]

    Scenario       Rounds  In each round
    power-cuts     100     an ext4 is shut down under writes, without flushing its journal
    vacuum-kills   50      the server is killed during a vacuum
    errors         14      strace fails one sync or write with EIO, ENODATA, EILSEQ or ENOSPC
    full           2       an ext4 is filled to its last block, in turn without and with a reserve
    bad-sectors    6       one of four disks gets unreadable sectors, and is replaced by the guide under load
    failed-disks   15      an idle ext4 dies or turns read-only, in turn under each kind of server
    s3-kills       100     the server is killed during S3 uploads, completions and deletes
    s3-power-cuts  20      the same with a power cut

Without a name, all of them run. They share --minutes equally, and begin no round after their share. The seed is random
by default. --file-system replaces the ext4 of the power cuts and of `full`.

Exit 1 unless every acknowledged change is there, and every other one is whole or absent. Only unreplicated files on a
bad sector may be lost. All but `vacuum-kills`, `errors` and `s3-kills` need root, loop devices, e2fsprogs and iproute2.
`bad-sectors` and `failed-disks` also need /dev/fuse, a C compiler, pkg-config and libfuse3 with its headers.
"""

import argparse
import math
import os
import random
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import bad_sectors
import disk_errors
import disk_full
import failed_disks
import power_cuts
import s3_deaths
import vacuum_kills
from fault_trial import Trial

from cut_disk import Unavailable
from entry import positive, run_check
from isolation import isolate
from servers import say

PRINTED_FINDINGS = 20


class Scenario(NamedTuple):
    play: Callable[[Trial], None]
    rounds: int
    clients: int
    mounts: bool = False


SCENARIOS = {
    "power-cuts": Scenario(power_cuts.play, rounds=100, clients=64, mounts=True),
    "vacuum-kills": Scenario(vacuum_kills.play, rounds=50, clients=16),
    "errors": Scenario(disk_errors.play, rounds=14, clients=16),
    "full": Scenario(disk_full.play, rounds=2, clients=16, mounts=True),
    "bad-sectors": Scenario(bad_sectors.play, rounds=6, clients=4, mounts=True),
    "failed-disks": Scenario(failed_disks.play, rounds=len(failed_disks.CASES), clients=1, mounts=True),
    "s3-kills": Scenario(s3_deaths.play_kills, rounds=100, clients=8),
    "s3-power-cuts": Scenario(s3_deaths.play_cuts, rounds=20, clients=8, mounts=True),
}


def passes(name: str, options: argparse.Namespace, seconds: float) -> bool:
    scenario, began = SCENARIOS[name], time.monotonic()
    rounds, clients = options.rounds or scenario.rounds, options.clients or scenario.clients
    say(f"{name}, seed {options.seed}")
    with Trial(Path(os.environ["SCRATCH"], name), options.seed, rounds, clients, seconds, options.file_system) as trial:
        try:
            scenario.play(trial)
        finally:
            for finding in trial.tally.findings[:PRINTED_FINDINGS]:
                print(f"FAILED {finding}")
    for counted, count in sorted(trial.tally.counts.items()):
        print(f"  {counted:34}{count}")
    print(f"{name}: {len(trial.tally.findings)} findings in {time.monotonic() - began:.0f} s")
    return not trial.tally.findings


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/check disk-faults")
    parser.add_argument("names", nargs="*", metavar="SCENARIO")
    parser.add_argument("--rounds", type=positive(int))
    parser.add_argument("--minutes", type=positive(float), default=math.inf)
    parser.add_argument("--clients", type=positive(int))
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    parser.add_argument("--file-system", choices=("ext4", "xfs", "btrfs"), default="ext4")
    options = parser.parse_intermixed_args()
    names = list(dict.fromkeys(options.names or SCENARIOS))
    if unknown := set(names) - set(SCENARIOS):
        parser.error(f"unknown scenario {min(unknown)!r}: choose from {', '.join(SCENARIOS)}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if any(SCENARIOS[name].mounts for name in names):
        isolate(Path(os.environ["SCRATCH"]))
    return 0 if all(passes(name, options, 60 * options.minutes / len(names)) for name in names) else 1


if __name__ == "__main__":
    run_check(main, Unavailable)
