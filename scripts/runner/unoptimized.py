"""Keeps benchmarks from measuring an unoptimized build, whose figures say nothing about a release."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence

from .check import Small
from .members import BENCHMARKS_COMPARED, BENCHMARKS_REPORTED
from .table import CHECKS

VARIABLES = ("DULSE", "RELEASED_DULSE")
VERSION_LIMIT_S = 60


def measures(name: str, arguments: Sequence[str]) -> bool:
    """Whether this run of a check measures the speed or the cost of a binary that the user can name."""
    is_compared = name == "side-by-side" and bool(arguments) and arguments[0] in CHECKS
    if is_compared:
        name, *arguments = arguments
    check = CHECKS[name]
    if not check.needs_dulse or check.small == Small(" ".join(arguments)):
        return False
    if any(argument.startswith("--from-json") for argument in arguments):
        return False
    # A check that also tests faults is a benchmark only with the arguments that the suite gives it.
    lines = (line.partition(" ") for line in BENCHMARKS_COMPARED + BENCHMARKS_REPORTED)
    given = " ".join(arguments).replace("=", " ")
    return is_compared or any(member == name and selection in given for member, _, selection in lines)


def refuse_unoptimized(arguments: Sequence[str] = (), environment: Mapping[str, str] = os.environ) -> None:
    """Exits if a binary that the arguments or the variables name says that it is unoptimized."""
    for setting, path in _named_binaries(arguments, environment):
        # The check itself reports a path that is not a program.
        if (program := shutil.which(os.path.abspath(path))) and _is_unoptimized(program):
            sys.exit(
                f"{setting} names an unoptimized build, {path}, whose figures would mean nothing: "
                "name one from `cargo build --release`, or run `scripts/check small NAME` to test the benchmark itself"
            )


def _named_binaries(arguments: Sequence[str], environment: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    for variable in VARIABLES:
        if path := environment.get(variable):
            yield variable, path
    words = [word for argument in arguments for word in argument.split("=", 1)]
    for flag, path in zip(words, words[1:], strict=False):
        if flag == "--before":
            yield flag, path


def _is_unoptimized(program: str) -> bool:
    version = subprocess.run([program, "--version"], capture_output=True, text=True, timeout=VERSION_LIMIT_S).stdout
    return version.split()[-1:] == ["unoptimized"]
