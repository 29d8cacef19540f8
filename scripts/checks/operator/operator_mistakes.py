"""The steps that go wrong: mistakes with flags, directories, volume files and processes.

Each step returns False if the site has nothing to apply it to.
"""

import shutil
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from random import Random

from operator_nodes import CLUSTER_PORT_OFFSET, Node, start
from operator_site import Site, Undo

MAX_NODES = 6
# On loopback, where nothing listens.
WRONG_HOST = "127.0.9.9"
# Mistakes cluster on the machine that the operator is working on.
SAME_NODE_SHARE = 0.5


class Turn:
    """The site, and the choices of one step."""

    def __init__(self, site: Site, random: Random, last: Node | None) -> None:
        self.site, self.random, self.node = site, random, last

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
        turn.site.note(f"roll {_name(turn, path)} back to its last backup")
        others = [it for it in turn.site.masters() if it is not node and turn.site.is_real_master(it)]
        if node.has_master and not all(it.is_awake for it in others):
            # It votes as if it had what it once acknowledged, which only the master that is down may have too.
            turn.site.lose_record()
        with turn.site.stopped(node):
            turn.site.erase(node, path)
            shutil.copytree(source, path)
    return node is not None


def copy_directory(turn: Turn) -> bool:
    site = turn.site
    source = turn.pick([node for node in site.volume_servers() if node.directory.exists()])
    if source is None or len(site.nodes) >= MAX_NODES:
        return False
    target = turn.pick_other([node for node in site.nodes if node.role == source.role]) if turn.chance(0.3) else None
    target = target or site.add_volume_server()
    site.note(f"copy the directory of {source} to {target} at {target.machine}, and start both")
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
    source = turn.pick([node for node in site.volume_servers() if any(node.directory.glob("*.dat"))])
    if source is None:
        return False
    volume = turn.random.choice(sorted(path.stem for path in source.directory.glob("*.dat")) or ["none"])
    lacking = [node for node in site.volume_servers() if node.directory.exists() and not _volume_files(node, volume)]
    target = turn.pick_other(lacking) if turn.chance(0.5) else None
    verb = turn.random.choice(["move", "copy"]) if target else "remove"
    halted = [node for node in (source, target) if node] if turn.chance(0.4) else []
    where = f"from {source}" + (f" to {target}" if target else "")
    site.note(f"{verb} the files of volume {volume} {where}, {'with a' if halted else 'without a'} restart")
    with site.stopped(*halted):
        for path in _volume_files(source, volume):
            if target:
                shutil.copy(path, target.directory)
            if verb != "copy":
                path.unlink(missing_ok=True)
    if target:
        site.hand_copies.add((int(volume), target))
    if target and verb == "move":
        description = f"move volume {volume} back from {target} to {source}"
        site.undos.append(Undo((source, target), description, partial(_move_back, volume, source, target)))
    if target and not halted:
        # Files that arrive under a running server are found at its next start.
        site.undos.append(Undo((target,), f"restart {target}, which was given volume {volume}", lambda: None))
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
    """Of a stopped node, for a later rollback."""
    if node.directory.exists():
        shutil.rmtree(node.backup, ignore_errors=True)
        shutil.copytree(node.directory, node.backup)


def _name(turn: Turn, path: Path) -> str:
    return f"{path.relative_to(turn.site.root)}/"


def _swap(one: Node, other: Node) -> None:
    for node in (one, other):
        node.directory.mkdir(exist_ok=True)
    parked = one.directory.rename(one.directory.with_suffix(".parked"))
    other.directory.rename(one.directory)
    parked.rename(other.directory)
    one.is_draining = other.is_draining = one.is_draining or other.is_draining


def _volume_files(node: Node, volume: str) -> list[Path]:
    return list(node.directory.glob(f"{volume}.*"))


def _move_back(volume: str, source: Node, target: Node) -> None:
    if source.directory.exists() and not (source.directory / f"{volume}.dat").exists():
        for path in _volume_files(target, volume):
            path.rename(source.directory / path.name)
