"""The steps that go wrong: mistakes with flags, directories, volume files and processes.

Each step returns False if the site has nothing to apply it to.
"""

import shutil
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random

from operator_nodes import CLUSTER_PORT_OFFSET, REPAIR_DELAY_S, Node, start
from operator_oracle import await_marks
from operator_site import Site, Undo

MAX_NODES = 6
FORGET_LIMIT_S = 10
# On loopback, where nothing listens.
WRONG_HOST = "127.0.9.9"
# Mistakes cluster on the machine that the operator is working on.
SAME_NODE_SHARE = 0.5
# The other rollbacks may come before the marks have caught up.
MARKED_SHARE = 0.85
# Long enough for the masters to begin replacing a server's replicas.
LONG_ABSENCE_S = REPAIR_DELAY_S + 1


class Turn:
    """The site, and the choices of one step."""

    def __init__(self, site: Site, random: Random, last: Node | None) -> None:
        self.site, self.random, self.node = site, random, last
        # The next step will not wait for the cluster to react to this one.
        self.is_hasty = False

    def pick(self, nodes: Sequence[Node]) -> Node | None:
        stays, index = self.chance(SAME_NODE_SHARE), self.random.random()
        if nodes and not (stays and self.node in nodes):
            self.node = nodes[int(index * len(nodes))]
        return self.node if nodes else None

    def pick_other(self, nodes: Sequence[Node]) -> Node | None:
        others = [node for node in nodes if node is not self.node]
        return self.random.choice(others) if others else None

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def running(self) -> list[Node]:
        return [node for node in self.site.nodes if node.is_awake]


def mistype(turn: Turn, node: Node) -> str:
    """Drops, misspells or changes one flag for the node's next start, and says how."""
    flags, random = node.flags, turn.random
    lists = [name for name in ("peers", "master") if name in flags]
    present = [name for name in flags if not name.isupper()]
    verb = random.choice(["drop", "drop", "misspell", "change", "change"]) if present else "change"
    if verb != "change":
        # The list of masters is the longest flag, and the one that differs between the manual's examples.
        name = random.choice(present + 3 * lists)
        value = flags.pop(name)
        if verb == "drop":
            return f"without --{name}"
        variable = f"DULSE_{name.upper().replace('-', '_')[:-1]}"
        flags[variable] = value
        return f"with {variable} in place of --{name}"
    changes = [("advertise", WRONG_HOST), ("ip", turn.site.new_machine())]
    if node.has_volumes:
        changes.append(("volume-port" if node.role == "server" else "port", str(node.volume_port + 100)))
    if node.has_master:
        changes.append(("default-replication", random.choice(["000", "001"])))
    for name in lists:
        hosts = flags[name].split(",")
        kept = random.sample(hosts, len(hosts) - 1)
        changes += [(name, ",".join(sorted(listed))) for listed in (kept, [*kept, WRONG_HOST]) if listed]
    name, flags[name] = random.choice(changes)
    return f"with --{name} {flags[name]}"


def restart_with_wrong_flag(turn: Turn) -> bool:
    if node := turn.pick(turn.site.nodes):
        with turn.site.stopped(node):
            back_up(node)
            turn.site.note(f"restart {node} {mistype(turn, node)}")
    return node is not None


def empty_directory(turn: Turn) -> bool:
    if node := turn.pick(turn.site.nodes):
        path = node.master_directory if turn.chance(0.3) else node.directory
        with turn.site.stopped(node):
            turn.site.erase(node, path)
            # After a reinstallation the command is typed again.
            how = f" {mistype(turn, node)}" if turn.chance(0.4) else ""
            turn.site.note(f"empty {_name(turn, path)}, and start {node}{how}")
    return node is not None


def roll_back_directory(turn: Turn) -> bool:
    if node := turn.pick([node for node in turn.site.nodes if node.backup.exists()]):
        path = node.master_directory if turn.chance(0.3) else node.directory
        source = node.backup / path.relative_to(node.directory)
        if not source.exists():
            return False
        if turn.chance(MARKED_SHARE):
            await_marks(turn.site)
        is_slow = turn.chance(0.5)
        turn.site.note(f"roll {_name(turn, path)} back to its last backup" + ", slowly" * is_slow)
        turn.site.has_gone_back = True
        others = [it for it in turn.site.masters() if it is not node and turn.site.is_real_master(it)]
        if node.has_master and not all(it.is_awake and not it.hung_disk for it in others):
            # It votes as if it had what it once acknowledged, which only the master that is down may have too.
            turn.site.lose_record()
        with turn.site.stopped(node):
            turn.site.erase(node, path)
            shutil.copytree(source, path)
            turn.site.ledger.note_rollback(node, node.volumes() if path == node.directory else [])
            time.sleep(LONG_ABSENCE_S * is_slow)
    return node is not None


def roll_back_volume(turn: Turn) -> bool:
    """Puts back all of a volume's files from the last backup, or only some."""
    site = turn.site
    node = turn.pick([node for node in site.volume_servers() if _changed_volumes(site, node)])
    if node is None or not (volumes := _changed_volumes(site, node)):
        return False
    volume, omitted = turn.random.choice(volumes), turn.random.choice(["", ".dulse", ".idx"])
    if turn.chance(MARKED_SHARE):
        await_marks(site)
    site.note(f"roll volume {volume} of {node} back to its last backup" + f", without its {omitted}" * bool(omitted))
    site.has_gone_back = True
    with site.stopped(node):
        for path in node.volume_files(volume):
            path.unlink()
        for path in node.backup.glob(f"{volume}.*"):
            if path.suffix != omitted:
                shutil.copy(path, node.directory)
        site.ledger.note_rollback(node, [volume])
    return True


def move_disk(turn: Turn) -> bool:
    site = turn.site
    source = turn.pick([node for node in site.nodes if node.second_disk.exists()])
    if source is None or len(site.nodes) >= MAX_NODES:
        return False
    target = site.add_volume_server()
    site.note(f"move the second disk of {source} to {target} at {target.machine}, and start both")
    site.has_gone_back = True
    with site.stopped(source, target):
        source.second_disk.rename(target.directory)
    return True


def copy_directory(turn: Turn) -> bool:
    site = turn.site
    source = turn.pick([node for node in site.volume_servers() if node.directory.exists()])
    if source is None or len(site.nodes) >= MAX_NODES:
        return False
    target = turn.pick_other([node for node in site.nodes if node.role == source.role]) if turn.chance(0.3) else None
    target = target or site.add_volume_server()
    site.note(f"copy the directory of {source} to {target} at {target.machine}, and start both")
    site.has_gone_back = True
    with site.stopped(source, target):
        site.erase(target, target.directory)
        shutil.copytree(source.directory, target.directory)
    return True


def swap_directories(turn: Turn) -> bool:
    nodes = [node for node in turn.site.nodes if node.directory.exists()]
    one = turn.pick(nodes)
    other = one and turn.pick_other([node for node in nodes if node.role == one.role])
    if not (one and other):
        return False
    turn.site.note(f"swap the directories of {one} and {other}")
    with turn.site.stopped(one, other):
        _swap(one, other)
    turn.site.undos.append(Undo((one, other), f"swap {one} and {other} back", partial(_swap, one, other)))
    return True


def mishandle_volume_files(turn: Turn) -> bool:
    """Removes them, or moves or copies them to another server, with or without stopping either."""
    site = turn.site
    source = turn.pick([node for node in site.volume_servers() if node.volumes()])
    if source is None or not (volumes := source.volumes()):
        return False
    volume = turn.random.choice(volumes)
    lacking = [node for node in site.volume_servers() if node.directory.exists() and not node.volume_files(volume)]
    target = turn.pick_other(lacking) if turn.chance(0.7) else None
    verb = turn.random.choice(["move", "move", "copy"]) if target else "remove"
    halted = [node for node in (source, target) if node] if turn.chance(0.6) else []
    where = f"from {source}" + (f" to {target}" if target else "")
    site.note(f"{verb} the files of volume {volume} {where}, {'with a' if halted else 'without a'} restart")
    site.has_gone_back = True
    with site.stopped(*halted):
        for path in source.volume_files(volume):
            if target:
                _copy_if_present(path, target.directory)
            if verb != "copy":
                path.unlink(missing_ok=True)
    if target and verb == "move" and turn.chance(0.3):
        description = f"move volume {volume} back from {target} to {source}"
        site.undos.append(Undo((source, target), description, partial(_move_back, volume, source, target)))
    if target and not halted:
        target.unopened.add(volume)
    return True


def lose_for_good(turn: Turn) -> bool:
    if node := turn.pick(turn.site.nodes if len(turn.site.nodes) > 1 else []):
        turn.site.note(f"lose {node} for good")
        turn.site.discard(node)
        turn.site.lost.append(node)
    return node is not None


def freeze(turn: Turn) -> bool:
    if node := turn.pick(turn.running()):
        turn.site.note(f"freeze {node}")
        node.set_frozen(True)
    return node is not None


def forget_too_early(turn: Turn) -> bool:
    """Forgets a server that is only stopped or cut off. It returns at once, or in a later step."""
    site = turn.site
    node = turn.pick([node for node in turn.running() if node.has_volumes and site.masters() != [node]])
    if node is None:
        return False
    is_frozen, returns = turn.chance(0.5), turn.chance(0.7)
    site.note(f"{'freeze' if is_frozen else 'kill'} {node} and forget it" + ", but it returns" * returns)
    if is_frozen:
        node.set_frozen(True)
    else:
        node.halt(is_orderly=False)
    time.sleep(LONG_ABSENCE_S if node.has_master else 0)
    forget = ("cluster", "forget", node.volume_address)
    if "--yes" in site.dulse(*forget, limit_s=FORGET_LIMIT_S).output:
        site.note(f"    {site.dulse(*forget, '--yes').output}")
    if returns and is_frozen:
        node.set_frozen(False)
    elif returns:
        start(node)
    return True


def block_port(turn: Turn) -> bool:
    if node := turn.pick([node for node in turn.running() if not node.blocked_port]):
        port = turn.random.choice(node.client_ports) + turn.random.choice([0, CLUSTER_PORT_OFFSET])
        turn.site.note(f"block port {port} of {node}")
        node.block(port)
    return node is not None


def kill_all(turn: Turn) -> bool:
    running = turn.running()
    forgotten = turn.pick(running) if len(running) > 1 and turn.chance(0.7) else None
    turn.site.note("kill all, and start all" + (f" but {forgotten}" if forgotten else ""))
    for node in running:
        node.halt(is_orderly=False)
    start(*(node for node in running if node is not forgotten))
    return True


def back_up(node: Node) -> None:
    """Of a stopped or frozen node, for a later rollback."""
    if node.directory.exists():
        shutil.rmtree(node.backup, ignore_errors=True)
        shutil.copytree(node.directory, node.backup, copy_function=_copy_if_present)


def _copy_if_present(source: str | Path, target: str | Path) -> None:
    """A server that still runs may have renamed the file."""
    with suppress(FileNotFoundError):
        shutil.copy(source, target)


def _changed_volumes(site: Site, node: Node) -> list[int]:
    later = site.ledger.stored_in(node.disks) - site.ledger.stored_in([node.backup])
    return sorted({file.volume for file in later if (node.backup / f"{file.volume}.dat").exists()})


def _name(turn: Turn, path: Path) -> str:
    return f"{path.relative_to(turn.site.root)}/"


def _swap(one: Node, other: Node) -> None:
    for node in (one, other):
        node.directory.mkdir(exist_ok=True)
    parked = one.directory.rename(one.directory.with_suffix(".parked"))
    other.directory.rename(one.directory)
    parked.rename(other.directory)
    one.is_draining = other.is_draining = one.is_draining or other.is_draining


def _move_back(volume: int, source: Node, target: Node) -> None:
    if source.directory.exists() and volume not in source.volumes():
        for path in target.volume_files(volume):
            path.rename(source.directory / path.name)
