"""Turns the members of a suite into the steps that this machine is to run."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from . import members
from .check import SCRIPTS, Check, NoSmall, lacking
from .suite import Plan, Skip, Step


@dataclass(frozen=True)
class Planner:
    """Plans only `checks`. The user has asked to skip those in `skipped`."""

    checks: Mapping[str, Check]
    skipped: Collection[str] = ()

    def small(self) -> Plan:
        return {name: self._small_step(name, is_required=False) for name in self.checks}

    def release(self) -> Plan:
        small = {
            f"{name}.small": self._small_step(name, is_required=True)
            for name, check in self.checks.items()
            if not isinstance(check.small, NoSmall) and name not in members.GATE_COVERS
        }
        full = self._full([*members.GATE_ALONE, *members.GATE], is_required=True, alone=members.GATE_ALONE)
        is_alone = {label for label, step in full.items() if isinstance(step, Step) and step.is_alone}
        return dict(sorted((full | small).items(), key=lambda entry: entry[0] in is_alone))

    def soak(self) -> tuple[Plan, Plan]:
        """The steps that are repeated, and those that run once."""
        return self._full(members.SOAK_SEEDED), self._full(members.SOAK_ONCE)

    def benchmarks(self) -> Plan:
        compared = self._full(members.BENCHMARKS_COMPARED, through="side-by-side")
        return {f"{label}.compared": step for label, step in compared.items()} | self._full(members.BENCHMARKS_REPORTED)

    def _small_step(self, name: str, is_required: bool) -> Step | Skip:
        check = self.checks[name]
        if isinstance(check.small, NoSmall):
            return Skip(f"no small form: {check.small.reason}")
        # A check may leave out a part for which it lacks something.
        needs = f"{check.needs} {check.full_needs}" if is_required else check.needs
        return self._skip(name, needs, is_required) or Step(name, _command(f"{name} {check.small.arguments}"))

    def _full(
        self, lines: Iterable[str], is_required: bool = False, alone: Collection[str] = (), through: str = ""
    ) -> dict[str, Step | Skip]:
        plan: dict[str, Step | Skip] = {}
        for line in lines:
            name, *arguments = line.split()
            if check := self.checks.get(name):
                label = f"{name}.{arguments[0].lstrip('-')}" if name in plan else name
                skip = self._skip(name, f"{check.needs} {check.full_needs}", is_required)
                plan[label] = skip or Step(name, _command(f"{through} {line}"), is_alone=line in alone)
        return plan

    def _skip(self, name: str, needs: str, is_required: bool) -> Skip | None:
        if name in self.skipped:
            return Skip("as asked")
        if not (reason := lacking(needs)):
            return None
        return Skip(f"{reason}, or --skip {name}", fails=True) if is_required else Skip(reason)


def _command(line: str) -> list[str]:
    return [str(SCRIPTS / "check"), *line.split()]
