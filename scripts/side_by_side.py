"""Runs a benchmark on the last release and on this tree, and compares the costs that it records.

    scripts/check side-by-side NAME [ARGS]

Exit 1 on a wrong result, or if a cost is twice the last release's in the best of three rounds. The old binary is
RELEASED_DULSE, or a build that is made once. A benchmark of a library is built from the last release's source.
"""

import json
import os
import subprocess
import sys
from functools import partial
from pathlib import Path

from runner.check import SCRIPTS
from runner.comparison import Cost, Measurement, compare
from runner.table import CHECKS

from entry import run_check
from process import ScriptError
from release import released_binary, released_source


def measure(title: str, arguments: list[str], settings: dict[str, str]) -> Measurement:
    print(f"\n## {title}\n")
    path = Path(os.environ["SCRATCH"], "costs")
    path.write_text("")
    benchmark = subprocess.Popen([SCRIPTS / "check", *arguments], env=os.environ | settings | {"COSTS": str(path)})
    try:
        benchmark.wait()
    except KeyboardInterrupt:
        # The interrupt has reached the benchmark too, which needs time to stop its servers.
        benchmark.wait()
        raise
    rows = map(json.loads, path.read_text().splitlines())
    return Measurement(benchmark.returncode == 0, {name: Cost(value, noise) for name, value, noise in rows})


def main() -> None:
    if not (arguments := sys.argv[1:]) or arguments[0] not in CHECKS:
        raise ScriptError("name a benchmark: run scripts/check without arguments to list them")
    builds_itself = "cargo" in CHECKS[arguments[0]].needs.split()
    released = {"BENCH_SOURCE": str(released_source())} if builds_itself else {"DULSE": released_binary()}
    if failure := compare(
        partial(measure, "Last release", arguments, released), partial(measure, "Now", arguments, {})
    ):
        raise ScriptError(failure)


if __name__ == "__main__":
    run_check(main)
