"""Which checks each suite runs, and with which arguments."""

from collections.abc import Mapping
from pathlib import Path

from .check import SCRIPTS, Check, NoSmall, lacking
from .suite import Plan, Skip


def release_plan(checks: Mapping[str, Check], with_benchmarks: bool) -> Plan:
    def entry(name: str, check: Check) -> list[str] | Skip:
        if check.only_measures and not with_benchmarks:
            return Skip("only measures: add --benchmarks")
        if check.asks_for:
            return Skip(f"needs {check.asks_for}: run it by itself")
        return _command(name, [], f"{check.needs} {check.full_needs}")

    return {name: entry(name, check) for name, check in checks.items()}


def small_plan(checks: Mapping[str, Check], dulse: Path) -> Plan:
    def entry(name: str, check: Check) -> list[str] | Skip:
        if isinstance(check.small, NoSmall):
            return Skip(f"no small form: {check.small.reason}")
        arguments = [word.replace("$DULSE", str(dulse)) for word in check.small.arguments.split()]
        return _command(name, arguments, check.needs)

    return {name: entry(name, check) for name, check in checks.items()}


def _command(name: str, arguments: list[str], needs: str) -> list[str] | Skip:
    return Skip(reason) if (reason := lacking(needs)) else [str(SCRIPTS / "check"), name, *arguments]
