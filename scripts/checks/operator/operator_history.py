"""One seed: a starting shape, then random steps, each followed by uploads and an audit."""

from collections.abc import Callable, Collection
from random import Random

import operator_mistakes as mistakes
import operator_procedures as procedures
from operator_mistakes import Turn
from operator_nodes import Node, start
from operator_oracle import audit, settle
from operator_remedies import follow_remedies
from operator_site import Site

from process import ScriptError

STEPS = 10
UPLOADS_PER_STEP = 3
# After the other steps, the next mistake comes on top of the last.
REMEDY_SHARE = 0.45
WEIGHTS: dict[Callable[[Turn], bool], int] = {
    mistakes.restart_with_wrong_flag: 6,
    mistakes.empty_directory: 4,
    mistakes.roll_back_directory: 3,
    mistakes.copy_directory: 3,
    mistakes.swap_directories: 1,
    mistakes.mishandle_volume_files: 3,
    mistakes.lose_for_good: 1,
    mistakes.freeze: 1,
    mistakes.block_port: 2,
    mistakes.kill_all: 2,
    procedures.restart: 4,
    procedures.stop_machine: 3,
    procedures.restart_in_turn: 1,
    procedures.add_volume_server: 3,
    procedures.grow: 6,
    procedures.drain: 3,
    procedures.shrink: 2,
}


def play(site: Site, seed: int, skipped: Collection[int]) -> None:
    """Raises Violation. Each step has its own random numbers, so leaving one out changes the others little."""
    site.dulse("cluster", "new-secret", str(site.secret))
    _set_up(site, Random(f"{seed}"))
    follow_remedies(site)
    _upload(site)
    last: Node | None = None
    for number in range(1, STEPS + 1):
        turn = Turn(site, Random(f"{seed} {number}"), last)
        is_remedied = turn.chance(REMEDY_SHARE)
        if number in skipped:
            continue
        site.step = number
        while not turn.random.choices(list(WEIGHTS), list(WEIGHTS.values()))[0](turn):
            pass
        last = turn.node
        _upload(site)
        audit(site)
        if is_remedied:
            follow_remedies(site)
    follow_remedies(site)
    if not site.ledger.uploads:
        raise ScriptError("no upload was acknowledged")


def _set_up(site: Site, random: Random) -> None:
    shape = random.choice(["one server", "one machine", "one machine", "separate roles", *4 * ["three servers"]])
    is_explicit = random.random() < 0.3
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
    replication = site.nodes[0].flags.get("default-replication", "by default")
    site.note(f"start {', '.join(f'{node} at {node.machine}' for node in site.nodes)}; replication {replication}")
    start(*site.nodes)


def _upload(site: Site) -> None:
    """Through each master of the cluster in turn, until one fails. Failures are the audit's matter."""
    masters = [node for node, status in settle(site).items() if status.cluster == site.cluster]
    for master in (masters * UPLOADS_PER_STEP)[:UPLOADS_PER_STEP]:
        if site.upload(master).status != 201:
            return
