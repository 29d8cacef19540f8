"""The options of the suites, and the binary that they run on."""

import argparse
import os
import shutil
import signal
import time
from pathlib import Path

from .check import ROOT, TARGET, find_dulse
from .inputs import digest_of_check, digest_of_product
from .plans import Planner
from .soak import run_soak
from .suite import Plan, Skip, Step, print_result, run_suite
from .table import CHECKS
from .unoptimized import refuse_unoptimized

SUITES = ("small", "release", "soak", "benchmarks")
# After so many seconds a step hangs.
LIMITS_S = {"small": 900, "release": 3600, "benchmarks": 12 * 3600}


def run_named_suite(name: str, arguments: list[str]) -> int:
    options, directory, began = _parse(name, arguments), TARGET / "checks" / name, time.monotonic()
    planner = Planner({each: CHECKS[each] for each in options.names or CHECKS}, options.skip)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number == signal.SIGINT or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    # A shell script changes its directory before it reads these.
    for variable in ("DULSE", "RELEASED_DULSE", "S3_TESTS"):
        if path := os.environ.get(variable):
            os.environ[variable] = os.path.abspath(path)
    if name == "benchmarks":
        refuse_unoptimized()
    directory.mkdir(parents=True, exist_ok=True)
    print(f"logs and results: {directory}", flush=True)
    if name == "soak":
        status = run_soak(*planner.soak(), directory, 60 * options.minutes)
    else:
        plan = {"small": planner.small, "release": planner.release, "benchmarks": planner.benchmarks}[name]()
        status = _run_on_one_build(name, plan, directory, options)
    print(f"{time.monotonic() - began:.0f} s in all")
    return status


def _parse(name: str, arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=f"scripts/check {name}")
    parser.add_argument("names", nargs="*", metavar="NAME", help="run only these checks")
    parser.add_argument("--skip", action="append", default=[], metavar="NAME", help="leave this check out")
    if name == "soak":
        parser.add_argument("--minutes", type=float, required=True, help="the time for everything, builds included")
    elif name == "benchmarks":
        parser.set_defaults(again=True, jobs=1)
    else:
        parser.add_argument("--again", action="store_true", help="also repeat what has passed")
        parser.add_argument("--jobs", type=int, default=2, help="checks at a time (default %(default)s)")
    options = parser.parse_intermixed_args(arguments)
    if unknown := {*options.names, *options.skip} - set(CHECKS):
        parser.error(f"unknown check {min(unknown)!r}: run scripts/check without arguments to list them")
    if name != "small" and (foreign := [each for each in options.names if not _is_member(each, name)]):
        parser.error(f"{foreign[0]} is not in this suite: see scripts/runner/members.py")
    for option in ("jobs", "minutes"):
        if not getattr(options, option, 1) > 0:
            parser.error(f"--{option} must be positive")
    return options


def _is_member(check: str, suite: str) -> bool:
    planner = Planner({check: CHECKS[check]}, skipped=[check])
    return bool({"release": planner.release(), "soak": any(planner.soak()), "benchmarks": planner.benchmarks()}[suite])


def _run_on_one_build(name: str, plan: Plan, directory: Path, options: argparse.Namespace) -> int:
    # Before the build, so that nobody waits for a suite that cannot pass.
    for label, step in plan.items():
        if isinstance(step, Skip) and step.fails:
            print_result(label, step.result())
    named = find_dulse() if os.environ.get("DULSE") else None
    product = digest_of_product(ROOT, named)
    # A later build must not replace the binary under test.
    dulse = Path(shutil.copy(named or find_dulse(), directory / "dulse.partial")).replace(directory / "dulse")
    os.environ["DULSE"] = str(dulse)
    plan = {
        label: step.with_values(DULSE=str(dulse)) if isinstance(step, Step) else step for label, step in plan.items()
    }

    def inputs(step: Step) -> str:
        return f"{product} {digest_of_check(ROOT, CHECKS[step.check])} {' '.join(step.command)}"

    status = run_suite(
        plan,
        directory,
        options.jobs,
        LIMITS_S[name],
        inputs,
        resumes=not options.again,
        prints_logs=name == "benchmarks",
    )
    if status == 0 and digest_of_product(ROOT, named) != product:
        print("the sources or the binary changed meanwhile: repeat the command")
        return 1
    return status
