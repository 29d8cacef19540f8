"""The oracle of repairs and drains: the bytes left fall, or a finding says what to do, and that works.

The bytes left are counted on the disks. A finding counts only if it is about a volume that lacks a replica, or about
the drain.
"""

import re
import shlex
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from operator_claims import Finding
from operator_faulty_disk import FaultyDisk
from operator_nodes import Node, start
from operator_site import Site

from seeds import Violation

PROGRESS_LIMIT_S = 300
POLL_S = 1
REPLICAS = 2
# A finding that needs an operator must last this long before it is followed. Others end by themselves.
REACTION_S = 5
VOLUME_CODES = ("VOLUME_UNDER_REPLICATED", "VOLUME_MOVING", "DRAIN_BLOCKED")
DISK_TYPE = re.compile(r"disk of type (\w+)")

Remedy = tuple[str, Callable[[], object]]


@dataclass
class Trouble:
    """What has happened to the cluster."""

    victim: Node
    # The disks whose replicas must be replaced.
    disks: list[Path]
    # Ends a crash loop. None if the operator cannot bring the victim back.
    repair: Callable[[], None] | None = None
    followed: set[str] = field(default_factory=set)


def bytes_left(site: Site, trouble: Trouble) -> dict[int, int]:
    """Of each volume that lacks a replica on the disks that stay."""
    disks = [disk for node in site.volume_servers() for disk in node.disks]
    stored = {disk: site.ledger.stored_in([disk]) for disk in disks if disk not in trouble.disks}
    left = {}
    for volume in {file.volume for file in site.ledger.files}:
        files = {file for file in site.ledger.files if file.volume == volume}
        if (missing := REPLICAS - sum(files <= it for it in stored.values())) > 0:
            left[volume] = missing * max(_size(disk / f"{volume}.dat") for disk in disks)
    return left


def require_progress(site: Site, trouble: Trouble) -> None:
    """Returns once no replica is missing. Each remedy is followed once, and gets five minutes of its own."""
    least, since = None, time.monotonic()
    offered_since: dict[str, float] = {}
    while left := bytes_left(site, trouble):
        now, total = time.monotonic(), sum(left.values())
        if least is None or total < least:
            least, since = total, now
        findings = _findings_about(site, set(left))
        remedies = dict(remedy for finding in findings for remedy in _remedies(site, trouble, finding))
        offered_since = {it: offered_since.get(it, now) for it in remedies if it not in trouble.followed}
        if due := [it for it, at in offered_since.items() if now - at >= REACTION_S or trouble.repair]:
            site.note(f"    {due[0]}")
            site.counts["remedies for repairs"] += 1
            trouble.followed.add(due[0])
            remedies[due[0]]()
            since = time.monotonic()
        elif now - since > PROGRESS_LIMIT_S:
            said = "; ".join(map(str, findings)) or "no finding is about them"
            raise Violation("no-progress", f"volumes {sorted(left)} still lack {total} bytes: {said}")
        time.sleep(POLL_S)


def _findings_about(site: Site, volumes: set[int]) -> list[Finding]:
    findings = {it for status in site.statuses().values() if status.has_leader for it in status.findings}
    return sorted((it for it in findings if it.code in VOLUME_CODES and it.volumes() & volumes), key=str)


def _remedies(site: Site, trouble: Trouble, finding: Finding) -> Iterator[Remedy]:
    """What an operator can do by the finding's words and commands alone. Cancelling a drain finishes nothing."""
    if finding.is_in_progress and "maintenance" not in finding.text:
        return
    named = [node for node in site.nodes if f"{node.machine}:" in finding.text]
    if trouble.repair and trouble.victim in named:
        yield f"end the crash loop of {trouble.victim}", trouble.repair
        return
    for node in named:
        if isinstance(node.slow_disk, FaultyDisk) and node.slow_disk.is_faulty and "logs" in finding.text:
            yield f"repair the disk of {node}", partial(_repair_disk, node, node.slow_disk)
    commands = [line for line in finding.commands if "--cancel" not in line]
    for line in commands:
        yield line, partial(site.dulse, *shlex.split(line)[1:])
    if not commands and "add a volume server" in finding.text:
        disk_type = match[1] if (match := DISK_TYPE.search(finding.text)) else None
        yield f"add a volume server with the disk type {disk_type}", partial(_add_server, site, disk_type)


def _repair_disk(node: Node, disk: FaultyDisk) -> None:
    disk.heal()
    if node.is_running:
        node.halt()
        start(node)


def _add_server(site: Site, disk_type: str | None) -> None:
    node = site.add_volume_server()
    node.disk_type = disk_type
    start(node)


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0
