"""Sends one seeded sequence of S3 requests to dulse and to MinIO, and compares their responses.

    scripts/check s3-differential [--seed N] [--episodes N] [--only N]

    --seed N      seed of the requests (default 1)
    --episodes N  how many to run (default 60); each has a new bucket and about 80 requests, failing ones included
    --only N      run only the episode with this number

It compares the status, the error code, the headers, an object's bytes, and the XML: which elements there are, their
order, and their text. Version ids, upload ids and tokens are compared by the request that created them, and times by
their format. Messages and the names of owners are not compared.

differences.toml gives the reason for each accepted difference. The check fails on any other difference, if a
quotation there is not in AWS's service model, or if a full run leaves out a kind of request.

Needs iproute2, and root or user namespaces: everything runs in a network namespace that has only loopback. MINIO names
MinIO's server; without it, that is installed with micromamba.
"""

import argparse
import os
import sys
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import reasons
from comparison import differences
from episode import GENERATORS, episode
from exchange import Request, Response, Subject

from dulse_process import Dulse
from entry import positive, run_check
from isolation import isolate
from process import ScriptError
from programs import find_program, read_version
from s3_endpoints import Minio

DEFAULT_EPISODES = 60
# Well-formed on each server, and never issued.
DULSE_ABSENT_VERSION, MINIO_ABSENT_VERSION = "0000000000000001", "00000000-0000-4000-8000-000000000001"


@dataclass
class Tally:
    known: list[reasons.Reason]
    cases: Counter[str] = field(default_factory=Counter)
    error_codes: Counter[str] = field(default_factory=Counter)
    explained: Counter[str] = field(default_factory=Counter)
    unexplained: Counter[str] = field(default_factory=Counter)

    def add(self, number: int, request: Request, ours: Response, theirs: Response) -> None:
        self.cases[request.case] += 1
        if ours.status >= 400:
            self.error_codes[ours.code or str(ours.status)] += 1
        for difference in differences(ours, theirs):
            name = f"{request.case}: {difference.name}"
            if reason := next((reason for reason in self.known if reason.covers(name)), None):
                self.explained[reason.title] += 1
                continue
            if name not in self.unexplained:
                print(f"FAILED {name}\n  episode {number}: {request}\n  {difference.detail}", flush=True)
            self.unexplained[name] += 1

    def print(self) -> None:
        for reason in self.known:
            print(f"{self.explained[reason.title]:7}  {reason.title}")
        print(
            f"{self.cases.total()} requests of {len(self.cases)} kinds, of which dulse refused "
            f"{self.error_codes.total()} with {len(self.error_codes)} codes; "
            f"{self.unexplained.total()} unexplained differences of {len(self.unexplained)} kinds"
        )


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check s3-differential")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--episodes", type=positive(int), default=DEFAULT_EPISODES)
    parser.add_argument("--only", type=int)
    return parser.parse_args()


def compare(dulse: Subject, minio: Subject, options: argparse.Namespace, tally: Tally) -> None:
    used: set[str] = set()
    for number in range(options.episodes) if options.only is None else [options.only]:
        for request in episode(Random(f"{options.seed}/{number}"), number, used):
            if not (dulse.can_send(request) and minio.can_send(request)):
                continue
            ours, theirs = dulse.send(request), minio.send(request)
            tally.add(number, request, ours, theirs)
            # From here on the buckets differ, and so would every response.
            if request.is_write and (ours.status < 300) != (theirs.status < 300):
                break
    unused = {generator.__name__ for generator in GENERATORS} - used
    if unused and options.only is None and options.episodes >= DEFAULT_EPISODES:
        raise ScriptError(f"no episode reached {', '.join(sorted(unused))}")


def main() -> None:
    options, scratch = parse_options(), Path(os.environ["SCRATCH"])
    tally, minio_program = Tally(reasons.load()), find_program("minio")
    isolate(scratch)
    print(f"seed {options.seed}, MinIO {read_version('minio', minio_program)}")
    with Dulse(scratch / "dulse") as ours, Minio(scratch / "minio", minio_program) as theirs:
        dulse, minio = Subject(ours.s3_port, DULSE_ABSENT_VERSION), Subject(theirs.s3_port, MINIO_ABSENT_VERSION)
        compare(dulse, minio, options, tally)
    tally.print()
    sys.exit(1 if tally.unexplained else 0)


if __name__ == "__main__":
    run_check(main)
