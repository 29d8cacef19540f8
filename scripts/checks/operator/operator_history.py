"""One seed: a starting shape, then random steps, each followed by uploads and an audit, or at once by the next."""

import time
from collections.abc import Callable, Collection
from random import Random

import operator_mistakes as mistakes
import operator_procedures as procedures
from operator_mistakes import Turn
from operator_nodes import Node, start
from operator_oracle import audit, settle
from operator_remedies import begin_remedies, follow_remedies
from operator_site import Site

from process import ScriptError

STEPS = 10
UPLOADS_PER_STEP = 3
# What follows a step. With "haste" and "first remedy", the next one comes while the cluster is still reacting.
SEQUELS = {"haste": 30, "audit": 22, "first remedy": 13, "all remedies": 35}
LONGEST_HASTE_S = 1.5
# Of the steps that overlap another, this share is an outage.
OUTAGE_SHARE = 0.6
# These seeds never touch a directory, so any alarm about a rollback is false in them.
CAREFUL_SHARE = 0.15
# In bytes per second. A repair of a few files then takes seconds, like one of much data.
SLOW_REPAIR_RATE, SLOW_REPAIR_SHARE = "400", 0.5
TWO_DISKS_SHARE = 0.5

Weights = dict[Callable[[Turn], bool], int]
OUTAGES: Weights = {
    mistakes.freeze: 1,
    mistakes.block_port: 2,
    mistakes.kill_all: 2,
    procedures.hang_disk: 2,
    procedures.restart: 3,
    procedures.stop_machine: 4,
}
CAREFUL_STEPS: Weights = OUTAGES | {
    procedures.restart_in_turn: 1,
    procedures.add_volume_server: 3,
    procedures.grow: 6,
    procedures.move_replica: 3,
    procedures.drain: 3,
}
ALL_STEPS: Weights = CAREFUL_STEPS | {
    mistakes.restart_with_wrong_flag: 6,
    mistakes.empty_directory: 4,
    mistakes.roll_back_directory: 8,
    mistakes.roll_back_volume: 3,
    mistakes.copy_directory: 3,
    mistakes.swap_directories: 1,
    mistakes.mishandle_volume_files: 4,
    mistakes.move_disk: 4,
    mistakes.forget_too_early: 5,
    mistakes.lose_for_good: 1,
    procedures.shrink: 2,
}


def play(site: Site, skipped: Collection[int]) -> None:
    """Raises Violation. Each step has its own random numbers, so leaving one out changes the others little."""
    site.dulse("cluster", "new-secret", str(site.secret))
    random = Random(f"{site.seed}")
    _set_up(site, random)
    follow_remedies(site)
    _take_snapshots(site)
    _upload(site)
    steps = CAREFUL_STEPS if random.random() < CAREFUL_SHARE else ALL_STEPS
    last: Node | None = None
    overlaps = False
    for number in range(1, STEPS + 1):
        turn = Turn(site, Random(f"{site.seed} {number}"), last)
        sequel = turn.random.choices(list(SEQUELS), list(SEQUELS.values()))[0]
        weights = OUTAGES if turn.chance(OUTAGE_SHARE) and overlaps else steps
        if number in skipped:
            continue
        site.step, turn.is_hasty = number, sequel == "haste"
        site.counts["overlapping steps"] += overlaps
        while not turn.random.choices(list(weights), list(weights.values()))[0](turn):
            pass
        last, overlaps = turn.node, _follow_up(turn, sequel)
    follow_remedies(site)
    site.ledger.require_conservation(site.nodes)
    if not site.ledger.uploads:
        raise ScriptError("no upload was acknowledged")


def _follow_up(turn: Turn, sequel: str) -> bool:
    """Returns whether the next step overlaps this one."""
    site = turn.site
    if sequel != "haste":
        _upload(site)
        audit(site)
    if sequel == "all remedies":
        follow_remedies(site)
    elif sequel == "first remedy":
        begin_remedies(site)
    if overlaps := sequel in ("haste", "first remedy"):
        time.sleep(turn.random.uniform(0, LONGEST_HASTE_S))
        site.note("  and without waiting:")
    return overlaps


def _take_snapshots(site: Site) -> None:
    """So that even the first step can be a rollback."""
    for node in site.nodes:
        node.set_frozen(True)
        mistakes.back_up(node)
        node.set_frozen(False)


def _set_up(site: Site, random: Random) -> None:
    shape = random.choice(["one server", "one machine", "one machine", "separate roles", *4 * ["three servers"]])
    is_explicit = random.random() < 0.3
    if random.random() < SLOW_REPAIR_SHARE:
        site.repair_rate = SLOW_REPAIR_RATE
    if shape == "three servers":
        hosts = [site.new_machine() for _ in range(3)]
        flags = {"peers": ",".join(hosts)} | ({"default-replication": "000"} if is_explicit else {})
        servers = [site.add("server", flags | {"ip": host}) for host in hosts]
        if random.random() < 0.4:
            site.add_volume_server(random.choice([None, None, servers[0]]))
    elif shape == "separate roles":
        site.add("master", {"ip": site.new_machine()} | ({"default-replication": "001"} if is_explicit else {}))
        for _ in range(random.choice([2, 3])):
            site.add_volume_server()
    else:
        first = site.add("server", {})
        if shape == "one machine":
            site.add_volume_server(first)
    for node in site.nodes:
        if node.role == "volume" and random.random() < TWO_DISKS_SHARE:
            node.second_disk.mkdir(parents=True)
    replication = site.nodes[0].flags.get("default-replication", "by default")
    nodes = ", ".join(f"{node} at {node.machine}" + " with two disks" * (len(node.disks) > 1) for node in site.nodes)
    site.note(f"start {nodes}; replication {replication}; repair rate {site.repair_rate}")
    start(*site.nodes)


def _upload(site: Site) -> None:
    """Through each master of the cluster in turn, until one fails. Failures are the audit's matter."""
    masters = [node for node, status in settle(site).items() if status.cluster == site.cluster]
    for master in (masters * UPLOADS_PER_STEP)[:UPLOADS_PER_STEP]:
        if site.upload(master).status != 201:
            return
