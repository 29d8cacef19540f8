"""The remedies that a finding gives in words, because no single command carries them out."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from operator_claims import ADDRESS, Finding, Status
from operator_nodes import Node
from operator_site import Site

from seeds import Violation

# A description, and what carries it out.
Remedy = tuple[str, Callable[[], None]]

DIVERGENCE_MARKER = "diverged"
KEEP_MASTER = "aside, except for a directory named master"
UNASSIGNED = re.compile(rf"({ADDRESS.pattern}) reports volume (\d+), which is assigned to other servers")
REMAINS = re.compile(rf"volume (\d+) on ({ADDRESS.pattern}) is not served:.*?its remaining files can be moved away")
FOREIGN_SIDECAR = re.compile(r"(/\S+\.dulse) does not list this server as a replica.*?move that file aside")
OTHER_CLUSTERS = re.compile(r"(/\S+)\.dat: the volume belongs to cluster .*?move only its \.dulse file aside")
TWINS = re.compile(rf"({ADDRESS.pattern}) and ({ADDRESS.pattern}) run on copies of one data directory")


def remedies_in_words(site: Site, findings: list[Finding]) -> Iterator[Remedy]:
    for finding in findings:
        for node in _to_be_emptied(site, finding):
            yield f"{finding.code}: move the files of {node} aside", partial(_move_files_aside, site, node)
        for sidecar in (Path(f"{stem}.dulse") for stem in OTHER_CLUSTERS.findall(finding.text)):
            for node in (node for node in site.nodes if sidecar.parent in node.disks and sidecar.exists()):
                yield f"{finding.code}: import {sidecar.name} of {node}", partial(_import_volume, site, node, sidecar)
        remains = [(address, volume) for volume, address in REMAINS.findall(finding.text)]
        for address, volume in UNASSIGNED.findall(finding.text) + remains:
            for node in _at(site, [address]):
                description = f"{finding.code}: move volume {volume} away from {node}"
                yield description, partial(_move_volume_away, site, node, volume)


@contextmanager
def sparing_last_copies(site: Site) -> Iterator[None]:
    """For a remedy that takes files out of a data directory without asking for consent to a loss."""
    site.ledger.require_conservation(site.nodes)
    yield
    try:
        site.ledger.require_conservation(site.nodes)
    except Violation as violation:
        raise Violation("remedy-removes-last-copy", str(violation)) from None


def import_copied_volumes(site: Site, refusal: str) -> None:
    """A recovery has left out volumes that were copied by hand, and says how to import those that no other has."""
    for sidecar in map(Path, FOREIGN_SIDECAR.findall(refusal)):
        holders = [node for node in site.nodes if any((disk / sidecar.name).exists() for disk in node.disks)]
        if len(holders) == 1 and sidecar.parent in holders[0].disks:
            site.note(f"    move {sidecar.name} away from {holders[0]}")
            _import_volume(site, holders[0], sidecar)


def _import_volume(site: Site, node: Node, sidecar: Path) -> None:
    with site.stopped(node):
        _move_aside(site, node, [sidecar])


def stop_older_copy(site: Site, refusal: str) -> None:
    """A recovery does not choose between a directory and its copy."""
    for addresses in TWINS.findall(refusal):
        holders = site.ledger.holders(site.nodes).values()
        older = min(_at(site, addresses), key=lambda node: (sum(node in it for it in holders), node.has_master))
        site.note(f"    give up the directory of {older}, the older copy")
        if older.has_master:
            _move_files_aside(site, older)
        else:
            site.discard(older)


def recovery_from_survivor(site: Site, findings: list[Finding]) -> Iterator[Remedy]:
    """The finding offers a recovery, and the operator knows that no majority of the masters has its state."""
    codes = [it.code for it in findings if it.code == "NO_LEADER" or "recover --survivor" in it.text]
    # A master that was restored from a backup is better than none.
    for survivor in list(filter(site.is_real_master, site.masters())) or site.masters():
        if site.is_record_lost and codes:
            yield f"{codes[0]}: recover from the master of {survivor}", partial(_recover, site, survivor)


def choice_of_history(site: Site) -> Iterator[Remedy]:
    """As docs/reference/masters.md says. A divergence that the operator cannot have caused gets no remedy: it fails."""
    stopped = [node for node in site.masters() if site.is_record_lost and node.has_given_up]
    diverged = [node for node in stopped if "has diverged from the leader" in node.log_tail(1)]
    others = [node for node in site.masters() if node not in diverged]
    if len(diverged) > len(others):
        yield "keep the history of the diverged majority", partial(_keep_history, site, diverged, others)
    elif diverged and has_leader(site, site.statuses()):
        yield "keep the leader's history", partial(_keep_history, site, [], diverged)


def has_leader(site: Site, statuses: dict[Node, Status]) -> bool:
    return any(status.has_leader for status in statuses.values() if status.cluster == site.cluster)


def _keep_history(site: Site, kept: list[Node], given_up: list[Node]) -> None:
    with site.stopped(*kept, *given_up):
        for node in kept:
            (node.master_directory / DIVERGENCE_MARKER).unlink()
        _move_masters_aside(site, given_up)


def _move_masters_aside(site: Site, nodes: list[Node]) -> None:
    for node in nodes:
        if node.master_directory.exists():
            _move_aside(site, node, [node.master_directory])


def _at(site: Site, addresses: list[str]) -> list[Node]:
    return [node for node in site.volume_servers() if node.volume_address in addresses]


def _to_be_emptied(site: Site, finding: Finding) -> list[Node]:
    if KEEP_MASTER not in finding.text:
        return []
    addresses = ADDRESS.findall(finding.text)
    if finding.code == "SERVER_COPY":
        return _at(site, addresses[:1])
    return [node for node in _at(site, addresses) if not node.volumes()]


def _move_aside(site: Site, node: Node, paths: list[Path]) -> None:
    aside = site.root / f"{node}.aside.{len(site.journal)}"
    aside.mkdir(exist_ok=True)
    for path in paths:
        path.rename(aside / path.name)


def _move_files_aside(site: Site, node: Node) -> None:
    with site.stopped(node):
        site.lost_addresses |= node.known_addresses
        node.is_draining = False
        _move_aside(site, node, [path for path in node.directory.iterdir() if path.name != "master"])


def _move_volume_away(site: Site, node: Node, volume: str) -> None:
    with site.stopped(node), sparing_last_copies(site):
        _move_aside(site, node, node.volume_files(int(volume)))


def _recover(site: Site, survivor: Node) -> None:
    """As docs/reference/recovery.md says."""
    with site.stopped(*site.masters()):
        (survivor.master_directory / DIVERGENCE_MARKER).unlink(missing_ok=True)
        if site.dulse("cluster", "recover", "--survivor", str(survivor.directory), "--yes").code == 0:
            _move_masters_aside(site, [node for node in site.masters() if node is not survivor])
