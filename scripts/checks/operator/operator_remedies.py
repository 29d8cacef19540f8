"""Follows the status until the cluster is healthy, or only a true loss is left.

The operator first undoes the mistakes on the servers that a finding names. Then come the findings' commands, which
are for what cannot be undone. Only if that does not help are the other mistakes undone, and machines replaced.
"""

import re
import shlex
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from random import Random

from operator_claims import ADDRESS, LEADERLESS_CODES, SPARE_REPLICA_CODES, Finding, Status, quoted_commands
from operator_nodes import Node, start
from operator_oracle import are_healthy, audit, emptied_masters, settle
from operator_prose import (
    choice_of_history,
    has_leader,
    import_copied_volumes,
    recovery_from_survivor,
    remedies_in_words,
    sparing_last_copies,
    stop_older_copy,
)
from operator_site import CONSENT_FLAGS, Site, Undo, covered_by
from operator_stopwatch import Stopwatch

from seeds import Violation

# Without anything new to try, the operator waits this long before looking further, and this long in all.
ESCALATE_S, PATIENCE_S = 4, 60
RETRY_S, COMMAND_ATTEMPTS, MAX_ACTIONS = 10, 4, 60
LOSS_CODES = {"VOLUME_MISSING", "VOLUME_UNAVAILABLE"}
COUNTED_REMEDIES = ("accept-copy", "--from", "--discard")
ASKS_FOR_SERVER = re.compile(r"\badd (a|another|more|one) (volume )?(server|machine)|\bstart one\b|\bor add\b", re.I)


@dataclass(frozen=True)
class Action:
    description: str
    run: Callable[[], None]
    is_repeatable: bool = True


def begin_remedies(site: Site) -> None:
    """Takes only the first action, and does not wait for its effect."""
    statuses = site.statuses()
    if not site.is_record_lost and (
        action := next(_actions(site, statuses, _findings(statuses), is_stalled=False), None)
    ):
        _perform(site, action)


def follow_remedies(site: Site) -> bool:
    """Returns whether the cluster is healthy. If not, the status names a loss that the operator has caused."""
    tried: dict[str, float] = {}
    stopwatch, progress_s = Stopwatch(site), 0.0
    if site.is_record_lost:
        # New masters cannot name a server that they have never seen.
        for undo in list(_undos(site, site.nodes)):
            _perform(site, undo)
    statuses = settle(site)
    while not (are_healthy(statuses) and _confirm_health(site)):
        findings = _findings(statuses)
        idle_s = stopwatch.elapsed_s - progress_s
        actions = list(_actions(site, statuses, findings, is_stalled=idle_s >= ESCALATE_S))
        new = [action for action in actions if action.description not in tried]
        due = [
            it for it in actions if it.is_repeatable and stopwatch.elapsed_s - tried.get(it.description, 0) > RETRY_S
        ]
        if not new and idle_s >= RETRY_S and findings and all(_is_true_loss(site, it) for it in findings):
            site.note(f"  the loss is named: {findings[0]}")
            return False
        if idle_s > PATIENCE_S or len(tried) > MAX_ACTIONS:
            audit(site)
            raise Violation("remedies-lead-nowhere", "\n".join(map(str, findings)) or "no master responds")
        if action := next(iter(new or sorted(due, key=lambda it: tried[it.description])), None):
            tried[action.description] = stopwatch.elapsed_s
            progress_s = stopwatch.elapsed_s if new else progress_s
            _perform(site, action)
            statuses = settle(site)
        else:
            stopwatch.pause()
            statuses = site.statuses()
    return True


def _findings(statuses: dict[Node, Status]) -> list[Finding]:
    return list(dict.fromkeys(finding for status in statuses.values() for finding in status.findings))


def _perform(site: Site, action: Action) -> None:
    site.note(f"  {action.description}")
    action.run()


def _confirm_health(site: Site) -> bool:
    statuses = audit(site)
    if not are_healthy(statuses):
        return False
    site.cluster, site.is_record_lost = next(iter(statuses.values())).cluster, False
    site.undos.clear()
    is_tidy = all(node.is_in_order and not node.unopened and not node.set_aside() for node in site.nodes)
    if is_tidy and not any(_has_surplus_replica(site, status) for status in statuses.values()):
        site.has_gone_back = False
        for file in site.ledger.stored_in(disk for node in site.nodes for disk in node.disks):
            file.is_given_up = False
    site.note_health(statuses)
    return True


def _has_surplus_replica(site: Site, status: Status) -> bool:
    """One that a reset has left out is set aside only when it has been compared."""
    counts = Counter(volume for node in site.nodes for volume in node.volumes())
    return any(count > status.volume_replicas.get(volume, 0) for volume, count in counts.items())


def _actions(site: Site, statuses: dict[Node, Status], findings: list[Finding], is_stalled: bool) -> Iterator[Action]:
    """In the order in which the operator tries them."""
    named = [node for node in site.nodes if any(_names(finding, node) for finding in findings)]
    yield from _undos(site, named if statuses else site.masters())
    yield from _commands(site, [finding for finding in findings if finding.addresses()])
    if is_stalled:
        yield from _undos(site, site.nodes)
        yield from _commands(site, findings)
        yield from _startup_advice(site)
        yield from (Action(*remedy) for remedy in choice_of_history(site))
        yield from (Action(*remedy) for remedy in remedies_in_words(site, findings))
        yield from _stop_refused_copies(site, statuses, named)
        yield from _separate_copies(site, findings)
        yield from _new_machines(site, findings)
        yield from _give_up_volumes(site, findings)
        yield from (Action(*remedy, is_repeatable=False) for remedy in recovery_from_survivor(site, findings))


def _names(finding: Finding, node: Node) -> bool:
    identity = node.identity()
    return bool(node.known_addresses & finding.addresses() or (identity and identity.server in finding.text))


def _undos(site: Site, nodes: list[Node]) -> Iterator[Action]:
    for node in nodes:
        if node.blocked_port:
            yield Action(f"unblock {node}", node.unblock)
        if node.is_frozen:
            yield Action(f"thaw {node}", partial(node.set_frozen, False))
        if node.hung_disk:
            yield Action(f"release the disk of {node}", node.release_disk)
    if wrong := [node for node in nodes if node.flags != node.intended or not node.is_running]:
        yield Action(f"start {', '.join(map(str, wrong))} with the right command", partial(_restart, wrong))
    for undo in site.undos:
        if set(undo.nodes) & set(nodes):
            yield Action(undo.description, partial(_take_back, site, undo))
    for node in nodes:
        if node.unopened:
            yield Action(f"restart {node}, which was given volume files", partial(_restart, [node]))
        if node.is_draining:
            yield Action(f"cancel the drain of {node}", partial(_cancel_drain, site, node))


def _restart(nodes: list[Node]) -> None:
    for node in nodes:
        node.halt()
        node.flags = dict(node.intended)
    start(*nodes)


def _take_back(site: Site, undo: Undo) -> None:
    site.undos.remove(undo)
    with site.stopped(*undo.nodes):
        undo.run()


def _cancel_drain(site: Site, node: Node) -> None:
    node.is_draining = site.dulse("cluster", "drain", "--cancel", node.volume_address).code != 0
    if not node.is_draining and (identity := node.identity()):
        site.draining.discard(identity.server)


def _commands(site: Site, findings: list[Finding]) -> Iterator[Action]:
    refused = {ADDRESS.findall(finding.text)[0] for finding in findings if finding.code == "SERVER_COPY"}
    for finding in (_choose_remedy(site, finding) for finding in findings):
        is_premature = any(_presumes_false_loss(site, shlex.split(line), refused) for line in finding.commands)
        if finding.commands and not is_premature:
            yield Action(f"{finding.code}: {'; '.join(finding.commands)}", partial(_run_commands, site, finding))


def _choose_remedy(site: Site, finding: Finding) -> Finding:
    """Either of two replicas may be kept, whichever the finding recommends. The choice lasts for a step."""
    offered = sorted({line for line in quoted_commands(finding.text) if line.startswith("dulse volume repair")})
    if finding.code not in SPARE_REPLICA_CODES or len(offered) != 2:
        return finding
    return replace(finding, commands=(Random(f"{site.seed} {site.step} {offered}").choice(offered),))


def _presumes_false_loss(site: Site, words: list[str], refused: set[str]) -> bool:
    """Whether a command is meant for a loss that, as the operator knows, has not happened."""
    present = {address for node in site.nodes for address in node.advertised_addresses}
    match words:
        case ["dulse", "cluster", "forget", *rest]:
            present |= {identity.server for node in site.nodes if (identity := node.identity())}
            # A pending undo may bring its volumes back.
            return bool(site.undos or covered_by(rest, present - site.lost_addresses))
        case ["dulse", "cluster", "masters", "remove", *rest]:
            return bool(set(rest) & present)
        case ["dulse", "cluster", "accept-copy", *rest]:
            originals = [node.identity() for node in site.volume_servers() if node.volume_address not in refused]
            copies = [node for node in site.volume_servers() if node.volume_address in refused & set(rest)]
            return any(node.identity() in originals for node in copies)
        case ["dulse", "volume", "delete", *rest]:
            return any(_is_on_a_disk(site, int(word)) for word in rest if word.isdigit())
    return "--survivor" in words and not site.is_record_lost


def _run_commands(site: Site, finding: Finding) -> None:
    if real := list(filter(site.is_real_master, emptied_masters(site, finding))):
        raise Violation("remedy-empties-master", f"{real[0]} has the cluster's state, and the status says {finding}")
    if finding.code == "MASTER_REMOVED" and not _leads_without(site, finding):
        return
    halted: list[Node] = []
    for words in map(shlex.split, finding.commands):
        paths = [Path(word) for word in words if word.startswith("/")]
        if words[0] == "mv" or "--survivor" in words:
            for node in site.nodes:
                if node not in halted and any(path.is_relative_to(node.directory) for path in paths):
                    node.halt()
                    halted.append(node)
        else:
            start(*halted)
            halted.clear()
        if not (_move_aside(site, finding, words) if words[0] == "mv" else _run_dulse(site, finding, words)):
            break
    start(*halted)


def _leads_without(site: Site, removal: Finding) -> bool:
    """Whether a master that says it was removed can be spared: with it stopped, the others have a leader."""
    nodes = [node for node in site.masters() if node.master_address == ADDRESS.findall(removal.text)[0]]
    with site.stopped(*nodes):
        return has_leader(site, settle(site))


def _move_aside(site: Site, finding: Finding, words: list[str]) -> bool:
    paths = [Path(word).resolve() for word in words[1:]]
    if len(paths) != 2 or not all(site.root in path.parents for path in paths):
        raise Violation("remedy-cannot-run", f"`{shlex.join(words)}` is not about a data directory: {finding}")
    source, target = paths
    if not source.exists():
        return False
    if target.exists():
        # What an earlier remedy has moved there.
        target.rename(target.with_name(f"{target.name}.{len(site.journal)}"))
    for node in site.nodes:
        if source in (node.directory, node.directory / "dulse.json"):
            site.lost_addresses |= node.known_addresses
    with sparing_last_copies(site):
        source.rename(target)
    site.note_destruction()
    return True


def _run_dulse(site: Site, finding: Finding, words: list[str]) -> bool:
    if words[0] != "dulse":
        raise Violation("remedy-cannot-run", f"`{shlex.join(words)}` is neither dulse nor mv: {finding}")
    stopwatch = Stopwatch(site)
    for _ in range(COMMAND_ATTEMPTS):
        outcome = site.dulse(*words[1:])
        if outcome.code == 0:
            site.counts.update(f"`{word}`" for word in words if word in COUNTED_REMEDIES and "recover" not in words)
            return True
        if outcome.code == 2 and not finding.is_prose:
            raise Violation("remedy-cannot-run", f"{outcome.output}\n{finding}")
        # Without the other commands that it suggests.
        request = re.sub("`dulse [^`]*`", "", outcome.output)
        if consent := [flag for flag in CONSENT_FLAGS if flag in request and flag not in words]:
            words = [*words, consent[-1]]
        elif outcome.code == 1 and len(finding.commands) > 1:
            # The finding may be gone by now, and with it this command.
            stopwatch.pause(2)
        else:
            break
    site.note(f"    failed: {outcome.output[-300:]}")
    import_copied_volumes(site, outcome.output)
    stop_older_copy(site, outcome.output)
    return False


def _startup_advice(site: Site) -> Iterator[Action]:
    """A process that exits has no status. Its remedy is the last line of its log."""
    for node in site.nodes:
        if node.has_given_up:
            text = node.log_tail(1).strip()
            commands = quoted_commands(text)
            if not commands and re.search(r"empty (master |data )?directory|master directory aside", text):
                # Of two masters with one id, the operator knows which is the copy.
                is_twin = "one of them" in text or "stop the copy" in text
                twins = [it for it in site.masters() if is_twin and it.master_address in text]
                copy = twins[0] if twins and site.is_real_master(node) else node
                path = copy.master_directory if "master" in text else copy.directory
                commands = (f"mv {path} {path}.aside",)
            yield from _commands(site, [Finding(f"the log of {node}", text, commands, is_prose=False)])


def _stop_refused_copies(site: Site, statuses: dict[Node, Status], named: list[Node]) -> Iterator[Action]:
    """Of two directories with one id, the operator gives up the one that is named and not in use."""
    connected = {address for status in statuses.values() for address in status.connected}
    servers = {node: identity.server for node in site.volume_servers() if (identity := node.identity())}
    in_use = {server for node, server in servers.items() if node.volume_address in connected}
    holders = site.ledger.holders(site.nodes).values()
    for node in named:
        is_refused = node.volume_address not in connected and servers.get(node) in in_use
        if node.role == "volume" and is_refused and {node} not in map(set, holders):
            yield Action(f"stop {node}, the refused copy, for good", partial(site.discard, node))


def _separate_copies(site: Site, findings: list[Finding]) -> Iterator[Action]:
    """The writes of a refused copy are always wanted, because the operator rehearses nothing."""
    copies = [it for it in findings if it.code == "SERVER_COPY" and it.names_other_history]
    yield from _commands(site, [replace(it, commands=quoted_commands(it.text)) for it in copies])


def _new_machines(site: Site, findings: list[Finding]) -> Iterator[Action]:
    for node in site.lost:
        if node.has_master and (not site.masters() or any(_names(finding, node) for finding in findings)):
            yield Action(f"replace {node} by an empty machine at its address", partial(_replace, site, node))
    has_leader = all(finding.code not in LEADERLESS_CODES for finding in findings)
    if has_leader and any(ASKS_FOR_SERVER.search(finding.text) for finding in findings):
        for ordinal in ("a", "another"):
            yield Action(f"add {ordinal} volume server", lambda: start(site.add_volume_server()), is_repeatable=False)


def _replace(site: Site, node: Node) -> None:
    site.lost.remove(node)
    site.nodes.append(node)
    node.is_draining = False
    _restart([node])


def _give_up_volumes(site: Site, findings: list[Finding]) -> Iterator[Action]:
    """There is no backup to restore a lost volume from. Deleting it lets the history go on."""
    for finding in findings:
        for volume in sorted(finding.volumes()) if finding.code in LOSS_CODES else ():
            if not _is_on_a_disk(site, volume):
                site.ledger.write_off({volume})
                deletion = (f"dulse volume delete {volume} --yes",)
                yield from _commands(site, [Finding("the loss is named", finding.text, deletion, is_prose=True)])


def _is_true_loss(site: Site, finding: Finding) -> bool:
    destroyed = {file.volume for file in site.ledger.files if file.is_destroyed}
    is_lost = [volume in destroyed or not _is_on_a_disk(site, volume) for volume in finding.volumes()]
    return finding.code in LOSS_CODES and bool(is_lost) and all(is_lost)


def _is_on_a_disk(site: Site, volume: int) -> bool:
    return any(volume in node.volumes() for node in site.nodes)
