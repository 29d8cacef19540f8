"""The steps that list, compare and erase files, and what must hold after them."""

import os
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any

from operator_site import Outcome

from seeds import Violation

from .model import MARKER, File
from .reads import any_server, call, verify_all
from .world import COLLECTIONS, FID, World, rows_of
from .writes import delete_fid

# Less than the time that passes in one step, and more than a history takes.
YOUNG_S = 1800
# The share of the files that the user's database lacks.
UNLISTED_SHARE = 0.25


def list_files(world: World, _: Random) -> bool:
    outcome = world.dulse("ls", "--json")
    names = {row["fid"]: row["name"] for row in rows_of(outcome)}
    for file in world.known.files.values():
        if file.pending or world.known.is_erratic(file) or (outcome.code != 0 and file.fid not in names):
            continue
        if names.get(file.fid) != (file.current and file.current.name):
            raise Violation("wrong-listing", f"{file} is listed as {names.get(file.fid, 'absent')}")
    return True


def compare(world: World, random: Random) -> bool:
    """The user compares the cluster with its database, and deletes the orphans."""
    known, live = world.known, world.known.live()
    unlisted = [file for file in live if random.random() < UNLISTED_SHARE]
    files = [file for file in known.files.values() if file.possible_versions() and file not in unlisted]
    if not files:
        return False
    # A manifest with an unknown outcome may still need its chunks.
    pending = [version for file in files for version in file.pending if version]
    listed = {file.fid for file in files} | {fid for version in pending for fid in version.chunks}
    older_than_s = random.choice([0, YOUNG_S])
    path, now = world.site.root / "fids.txt", world.clocks.now()
    path.write_text("".join(f"{fid}\n" for fid in listed))
    os.utime(path, (now, now))
    world.site.note(f"list all fids but {' '.join(file.fid for file in unlisted) or 'none'}")
    outcome = world.dulse("ls", "--json", f"--compare={path}", f"--older-than={older_than_s}s")

    for row in rows_of(outcome):
        _judge_difference(world, row, listed, now - older_than_s)
    orphans = [row["fid"] for row in rows_of(outcome) if row["state"] == "orphan"]
    are_deleted = [delete_fid(world, random, fid) for fid in orphans]
    world.site.counts["deleted orphans"] += sum(are_deleted)
    if world.has_fault:
        return True
    verify_all(world, random)
    # A comparison leaves out the collections in which the list has no file.
    covers_all = {file.collection for file in live if file not in unlisted} == set(COLLECTIONS)
    if outcome.code == 0 and all(are_deleted) and covers_all and not (older_than_s or known.has_clock_leapt):
        _require_only_known_needles(world, random, listed)
    return True


def _judge_difference(world: World, row: Any, listed: set[str], cutoff: float) -> None:
    known, fid = world.known, row["fid"]
    subject = known.files.get(fid, fid)
    if row["state"] != "orphan":
        if subject in known.live():
            raise Violation("false-loss", f"{subject} is reported as {row['state']}")
    elif fid in listed or fid in known.needed_chunks():
        raise Violation("needed-orphan", f"{subject} is reported as an orphan, but a file needs it")
    elif (version := known.versions.get(row["name"])) and version.uploaded > cutoff:
        raise Violation("young-orphan", f"{subject} is reported as an orphan, but is younger than --older-than")


def _require_only_known_needles(world: World, random: Random, listed: set[str]) -> None:
    known, needed = world.known, world.known.needed_chunks()
    rows = rows_of(world.dulse("ls", "--json"))
    # A failed attempt's manifest shares the chunks of the file, and so is no orphan.
    unknown = {row["fid"] for row in rows if needed.isdisjoint(row["chunks"])} - listed
    chunks = known.part_fids | {fid for version in known.versions.values() for fid in version.cut_chunks}
    for fid in sorted((unknown | chunks) - needed - listed):
        if call(world, any_server(world, random), "HEAD", f"/{fid}?jwt={world.read_token(fid=fid)}").is_success:
            raise Violation("orphan-overlooked", f"all orphans are deleted, but {known.files.get(fid, fid)} is live")


def erase(world: World, random: Random) -> bool:
    """If the command names chunks that it may not delete, the user deletes them, and repeats it."""
    outcome = _erase_once(world)
    named = set(FID.findall(outcome.output)) & world.known.part_fids
    if outcome.code == 1 and named:
        if needed := named & {fid for file in world.known.live() if file.current for fid in file.current.chunks}:
            raise Violation("needed-orphan", f"a file needs {min(needed)}:\n{outcome.output}")
        for fid in sorted(named - world.known.needed_chunks()):
            delete_fid(world, random, fid)
        _erase_once(world)
    return True


def _erase_once(world: World) -> Outcome:
    calm_since = world.known.calm_since
    with world.disturbance():
        outcome = world.dulse("volume", "vacuum", "--erase", "--yes")
    if outcome.code == 0:
        world.site.counts["erases that exit with 0"] += 1
        _require_erased(world, outcome, calm_since)
    return outcome


def _require_erased(world: World, outcome: Outcome, calm_since: float) -> None:
    known = world.known
    stored = markers_on_disks(world)
    copies = {row["name"] for row in rows_of(world.dulse("ls", "--json")) if row["fid"] not in known.files}
    for file in known.files.values():
        if file.is_doubtful or known.is_erratic(file):
            continue
        for version in file.versions():
            markers = version.markers() - _markers_to_keep(file, "spared" in outcome.output, calm_since)
            if version.name not in copies and (remains := markers & stored.keys()):
                path = stored[min(remains)].relative_to(world.site.root)
                raise Violation("erase-leaves-content", f"{path} still has a piece of {version}, of {file}")


def _markers_to_keep(file: File, has_spared: bool, calm_since: float) -> set[bytes]:
    markers = file.current.markers() if file.current else set()
    for version in file.versions():
        # Once a manifest is lost, nothing shows that the chunks which the user has uploaded were part of a file.
        may_be_lost = version.ended is not None and version.ended < calm_since
        if (version.is_cut and has_spared) or (version.parts and may_be_lost):
            markers |= version.content_markers()
    return markers


def markers_on_disks(world: World) -> dict[bytes, Path]:
    return {marker: path for disk in world.disks() for path in disk.rglob("*") for marker in _markers_in(path)}


def _markers_in(path: Path) -> list[bytes]:
    with suppress(FileNotFoundError):
        return MARKER.findall(path.read_bytes()) if path.is_file() else []
    return []
