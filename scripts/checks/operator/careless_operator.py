"""Makes an operator's mistakes at random, and compares the status with the disks and with requests.

    scripts/check operator [--seeds A..B,N,... | --quick] [--jobs N] [--skip STEP,...] [--verbose]

Each seed starts a small cluster in its own network namespace, with loopback addresses as machines, and takes ten
steps with uploads in between: wrong flags, emptied, copied, swapped and rolled-back directories, misplaced volume
files, stopped and frozen servers, blocked ports, growth, drains and restarts. After each step, `healthy`, the
tolerance, readiness and `wait --servers` are compared with what is observed, and `safe-to-stop` with what follows a
stop. A claim may be false for 30 seconds. The remedies that the status prints must lead to `healthy` or a named loss.

    --seeds A..B   from A up to, but not including, B, or single seeds; 0..300 by default
    --quick        a few seeds, for CI
    --jobs N       seeds at a time; they mostly wait, so the default is 12 for each core
    --skip STEP    leave out steps, to shorten a failing history
    --verbose      print the steps and keep the logs of seeds that pass, too

Exit 1 on a violation, whose steps are printed and whose logs are kept in target/checks/operator/SEED. A seed repeats
its choices, but not the timing. Needs util-linux, iproute2, and root or user namespaces.
"""

import argparse
import multiprocessing
import os
import resource
import shutil
import signal
import subprocess
import sys
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from multiprocessing.connection import Connection, wait
from pathlib import Path

from operator_history import STEPS, play
from operator_nodes import allow_blocking
from operator_site import Site, Violation

from isolation import isolate
from process import ScriptError
from seeds import parse_seeds

DEFAULT_SEEDS = range(300)
# One of each starting shape.
QUICK_SEEDS = (2, 4, 8, 13)
JOBS_PER_CORE = 12
# Starting a cluster is the costliest part of a seed.
START_GAP_S = 0.5
SEED_LIMIT_S = 1800
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@dataclass(frozen=True)
class Result:
    seed: int
    # None if the seed has passed.
    kind: str | None
    report: str
    uploads: int = 0
    written_off: int = 0


def run_seed(seed: int, options: argparse.Namespace) -> Result:
    """Call in a process of its own, which it confines."""
    scratch, logs = Path(os.environ["SCRATCH"]).resolve() / str(seed), Path(os.environ["CHECK_CACHE"]) / str(seed)
    shutil.rmtree(logs, ignore_errors=True)
    root = scratch / "data"
    for directory in (root, logs):
        directory.mkdir(parents=True)
    site, kind, detail = Site(root, logs), None, ""
    try:
        isolate(scratch)
        allow_blocking()
        # Syncs of many clusters would queue on one disk.
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", root], check=True)
        signal.signal(signal.SIGALRM, _give_up)
        signal.alarm(SEED_LIMIT_S)
        play(site, seed, options.skip)
    except Violation as violation:
        kind, detail = violation.kind, str(violation)
    except ScriptError as error:
        kind, detail = "error", str(error)
    except Exception:
        kind, detail = "error", traceback.format_exc()
    finally:
        signal.alarm(0)
        site.close()
    report = "\n".join([f"seed {seed}: {kind or 'passed'}", *site.journal, *(f"  {it}" for it in detail.splitlines())])
    if kind or options.verbose:
        files = sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file())
        (logs / "files.txt").write_text("\n".join(files) + "\n")
        (logs / "steps.txt").write_text(report + "\n")
        report += f"\n  logs: {logs}\n  replay: scripts/check operator --seeds {seed}"
    else:
        shutil.rmtree(logs)
    return Result(seed, kind, report, site.ledger.uploads, site.ledger.written_off)


def _give_up(*_: object) -> None:
    raise ScriptError(f"the seed did not end within {SEED_LIMIT_S} s")


def _interrupt(*_: object) -> None:
    """Only the first signal counts, so that a second cannot keep the servers from being stopped."""
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: None)
    sys.exit(130)


def _work(seed: int, options: argparse.Namespace, results: Connection) -> None:
    results.send(run_seed(seed, options))


def run_seeds(options: argparse.Namespace) -> Iterator[Result]:
    waiting = list(options.seeds)
    running: dict[Connection, tuple[int, multiprocessing.process.BaseProcess]] = {}
    context = multiprocessing.get_context("fork")
    try:
        while waiting or running:
            if waiting and len(running) < options.jobs:
                seed, (receiver, sender) = waiting.pop(0), context.Pipe(duplex=False)
                running[receiver] = (seed, context.Process(target=_work, args=(seed, options, sender)))
                running[receiver][1].start()
                sender.close()
            ended = wait(list(running), START_GAP_S)
            for receiver in [receiver for receiver in running if receiver in ended]:
                seed, process = running.pop(receiver)
                try:
                    result = receiver.recv()
                except EOFError:
                    result = Result(seed, "error", f"seed {seed}: its process has died")
                process.join()
                yield result
    finally:
        for _, process in running.values():
            process.terminate()
        for _, process in running.values():
            process.join()


def parse_steps(text: str) -> set[int]:
    if not (steps := set(map(int, text.split(",")))) <= set(range(1, STEPS + 1)):
        raise argparse.ArgumentTypeError(f"steps are numbered from 1 to {STEPS}")
    return steps


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/check operator")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--seeds", type=parse_seeds, default=DEFAULT_SEEDS)
    which.add_argument("--quick", dest="seeds", action="store_const", const=QUICK_SEEDS)
    parser.add_argument("--jobs", type=int, default=JOBS_PER_CORE * len(os.sched_getaffinity(0)))
    parser.add_argument("--skip", type=parse_steps, default=set())
    parser.add_argument("--verbose", action="store_true")
    options = parser.parse_args()
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    return options


def main() -> int:
    options, began = parse_options(), time.monotonic()
    for number in STOP_SIGNALS:
        signal.signal(number, _interrupt)
    results = []
    for result in run_seeds(options):
        results.append(result)
        if result.kind or options.verbose:
            print(result.report, end="\n\n", flush=True)
    failed = sorted((result for result in results if result.kind), key=lambda result: result.seed)
    for kind, count in Counter(result.kind for result in failed).most_common():
        print(f"{count:4} {kind}: seeds {', '.join(str(it.seed) for it in failed if it.kind == kind)}")
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    print(
        f"{len(results)} seeds, {len(failed)} failed; {sum(it.uploads for it in results)} uploads, of which the "
        f"operator destroyed {sum(it.written_off for it in results)}; {time.monotonic() - began:.0f} s, and "
        f"{(usage.ru_utime + usage.ru_stime) / len(results):.1f} s of CPU a seed"
    )
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
