"""The steps that bring files back, `undelete` and `restore`, and what must hold after them."""

import math
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from random import Random

from operator_site import Outcome

from seeds import Violation

from .model import File, Version
from .reads import ReadFailed, accept, read
from .world import World, rows_of

# With these, the output says that a file is not back.
EXCUSES = ("differs", "changed-later", "failed")
# A refusal may have a passing cause, such as the end of a move.
ATTEMPTS, ATTEMPT_PAUSE_S = 6, 1


@dataclass(frozen=True)
class Expectation:
    """What a command may do to one file. By default it must leave the file alone."""

    allowed: tuple[Version, ...] = ()
    # After exit code 0, the file must have one of these versions, unless the output excuses it.
    is_required: bool = False


Expect = Callable[[File], Expectation]


def undelete_range(world: World, random: Random) -> bool:
    moments = world.known.moments
    since = random.choice([moments[0], random.choice(moments), random.choice(moments[-8:])])
    until = random.choice([*(moment for moment in moments if moment > since), math.inf])
    if random.random() < 0.8:
        until = math.inf
    undoes_overwrites = random.random() < 0.25
    words = [f"--since={_time_text(since)}"]
    words += [f"--until={_time_text(until)}"] if until < math.inf else []
    words += ["--overwrite"] if undoes_overwrites else []
    expect = partial(_after_range_with_overwrite if undoes_overwrites else _after_range, since, until)
    _undelete(world, random, words, expect, must_succeed=_is_all_kept(world, since))
    return True


def undelete_fid(world: World, random: Random) -> bool:
    files = [file for file in world.known.files.values() if file.ends()]
    if not files:
        return False
    named = random.choice(files)
    last_end = named.ends()[-1]
    is_kept = named.is_predictable and _is_all_kept(world, last_end.time)
    has_other_content = named.current not in (None, last_end.before)

    def expect(file: File) -> Expectation:
        return _after_range(-math.inf, math.inf, file) if file is named else Expectation()

    outcome = _undelete(world, random, [named.fid], expect, must_succeed=is_kept and not has_other_content)
    if outcome.code == 0 and is_kept and has_other_content:
        raise Violation("undelete-does-nothing", f"{named} is not back as {last_end.before}:\n{outcome.output}")
    return True


def back_up(world: World, _: Random) -> bool:
    outcome = world.dulse("backup", "create", str(world.site.root / "backup"))
    files = world.known.files.values() if outcome.code == 0 else ()
    world.known.backup = {file: file.current for file in files if file.current and file.is_predictable}
    return True


def restore(world: World, random: Random) -> bool:
    backup = world.known.backup
    if not backup:
        return back_up(world, random)
    named = random.sample(list(backup), min(len(backup), 3))
    may_overwrite = random.random() < 0.5

    def expect(file: File) -> Expectation:
        if file in named and (may_overwrite or not file.current or file.pending):
            return Expectation((backup[file],), is_required=not file.is_doubtful)
        return Expectation()

    words = [*(file.fid for file in named), f"--from={world.site.root / 'backup'}", *["--overwrite"] * may_overwrite]
    with world.disturbance():
        _run_and_judge(world, random, "restore", words, expect)
    return True


def _is_all_kept(world: World, since: float) -> bool:
    return since > world.known.calm_since and not world.known.has_clock_leapt


def _after_range(since: float, until: float, file: File) -> Expectation:
    """A file gets its last version, if a delete in the range has ended that."""
    if not file.is_predictable:
        return Expectation(tuple(file.versions()))
    if file.changes and not file.current:
        last = file.changes[-1]
        if last.before and since <= last.time < until:
            return Expectation((last.before,), is_required=True)
    return Expectation()


def _after_range_with_overwrite(since: float, until: float, file: File) -> Expectation:
    """A file gets what it held when the range began. If it held nothing, any version of the range will do."""
    if not file.is_predictable:
        return Expectation(tuple(file.versions()))
    changes = [change for change in file.changes if change.time >= since]
    if not changes or changes[-1].time >= until:
        return Expectation()
    if changes[0].before:
        return Expectation((changes[0].before,), is_required=True)
    return Expectation(tuple(change.after for change in changes if change.after), is_required=True)


def _undelete(world: World, random: Random, words: list[str], expect: Expect, must_succeed: bool) -> Outcome:
    for _ in range(ATTEMPTS):
        outcome = _run_and_judge(world, random, "undelete", words, expect)
        if outcome.code == 0 or not must_succeed:
            return outcome
        time.sleep(ATTEMPT_PAUSE_S)
    raise Violation("undelete-refuses", f"since then there were only vacuums, moves and drains:\n{outcome.output}")


def _run_and_judge(world: World, random: Random, command: str, words: list[str], expect: Expect) -> Outcome:
    expectations = {file: expect(file) for file in world.known.files.values() if not world.known.is_erratic(file)}
    outcome = world.dulse(command, "--json", *words)
    results = {row["fid"]: row["outcome"] for row in rows_of(outcome)}
    for fid, result in results.items():
        world.site.note(f"  {result} {fid}")
    for file, expectation in expectations.items():
        # During a fault, each read may take seconds.
        if expectation.allowed or file.fid in results or not world.has_fault:
            _judge(world, random, command, outcome, results.get(file.fid), file, expectation)
    _require_whole_files(world, random, command, results)
    world.site.counts[f"{command}s that exit with 0"] += outcome.code == 0
    return outcome


def _judge(
    world: World,
    random: Random,
    command: str,
    outcome: Outcome,
    result: str | None,
    file: File,
    expectation: Expectation,
) -> None:
    if world.has_fault and (outcome.code is None or result == "failed"):
        file.doubt(*expectation.allowed)
        return
    try:
        seen = read(world, random, file.fid)
    except ReadFailed:
        if result in ("restored", "replaced"):
            file.doubt(*expectation.allowed)
        return
    if seen in expectation.allowed:
        file.record(world.clocks.now(), seen)
        return
    accept(world, file, seen, f"{command}-wrong-version" if expectation.allowed else f"{command}-out-of-range")
    if outcome.code == 0 and expectation.is_required and result not in EXCUSES:
        raise Violation(f"{command}-misses-file", f"{file} is not back as {expectation.allowed[0]}:\n{outcome.output}")


def _require_whole_files(world: World, random: Random, command: str, results: Mapping[str, str]) -> None:
    """A fid that the user does not know may return only with the copy that a failed attempt has left."""
    known = {*world.known.files, *world.known.part_fids}
    for fid in [fid for fid, result in results.items() if result == "restored" and fid not in known]:
        try:
            read(world, random, fid)
        except ReadFailed:
            continue
        except Violation as violation:
            raise Violation(f"{command}-revives-fragment", str(violation)) from None


def _time_text(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
