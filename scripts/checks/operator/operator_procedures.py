"""The steps that the manual describes: restart, stop, add, grow, move, drain and shrink, and a hung disk.

The operator takes them whatever state the cluster is in. Each returns False if the site has nothing to apply it to.
"""

import time

from operator_claims import is_safe_to_stop
from operator_mistakes import MAX_NODES, Turn, back_up, mistype
from operator_nodes import Node, start
from operator_oracle import DETECTION_S, are_healthy, audit, service_failure, settle
from operator_remedies import follow_remedies
from operator_site import Site
from operator_stopwatch import Stopwatch

from seeds import Violation

# A drain or a move goes on after its command was interrupted.
DRAIN_WAIT_S, HASTY_WAIT_S = 8, 1
LATE_START_S = 6
# For a command that the cluster has no reason to refuse.
INSIST_LIMIT_S = 30


def restart(turn: Turn) -> bool:
    if node := turn.pick(turn.site.nodes):
        is_orderly = turn.chance(0.7)
        turn.site.note(f"{'stop' if is_orderly else 'kill'} {node}, back it up, and start it with the right command")
        node.halt(is_orderly=is_orderly)
        back_up(node)
        node.flags = dict(node.intended)
        start(node)
    return node is not None


def stop_machine(turn: Turn) -> bool:
    if node := turn.pick_other(turn.running()) or turn.pick(turn.running()):
        turn.site.note(f"stop the machine of {node}")
        _stop_machine(turn.site, node.machine)
    return node is not None


def restart_in_turn(turn: Turn) -> bool:
    turn.site.note("restart the machines in turn")
    for machine in sorted({node.machine for node in turn.running()}):
        start(*_stop_machine(turn.site, machine))
        settle(turn.site)
    return True


def add_volume_server(turn: Turn) -> bool:
    site = turn.site
    if len(site.nodes) >= MAX_NODES:
        return False
    turn.node = node = site.add_volume_server(turn.pick(site.nodes) if turn.chance(0.3) else None)
    how = f" {mistype(turn, node)}" if turn.chance(0.5) else ""
    site.note(f"add {node} at {node.machine}{how}")
    start(node)
    return True


def grow(turn: Turn) -> bool:
    """From one server to three, as the README says."""
    site = turn.site
    if [node.role for node in site.masters(site.lost)] != ["server"] or not site.masters():
        return False
    first, old = site.masters()[0], list(site.nodes)
    home = first.intended.get("ip") or site.new_machine()
    hosts = [home, site.new_machine(), site.new_machine()]
    is_late = turn.chance(0.6)
    site.note(f"restart all for a cluster of {', '.join(hosts)}" + ", and start the new servers late" * is_late)
    with site.stopped(*old):
        for node in old:
            back_up(node)
            node.intended = {"ip": home} | node.intended | {"peers" if node is first else "master": ",".join(hosts)}
            node.flags = dict(node.intended)
    time.sleep(LATE_START_S * is_late)
    start(*(site.add("server", first.intended | {"ip": host}) for host in hosts[1:]))
    return True


def drain(turn: Turn) -> bool:
    if node := turn.pick([node for node in turn.running() if node.has_volumes and not node.is_draining]):
        turn.site.note(f"drain {node}")
        _begin_drain(turn.site, node)
        turn.site.dulse("cluster", "drain", node.volume_address, limit_s=_wait_s(turn))
    return node is not None


def move_replica(turn: Turn) -> bool:
    source = turn.pick([node for node in turn.running() if node.volumes()])
    if source is None or not (volumes := source.volumes()):
        return False
    volume = turn.random.choice(volumes)
    if target := turn.pick_other([it for it in turn.running() if it.has_volumes and volume not in it.volumes()]):
        turn.site.note(f"have volume {volume} moved from {source} to {target}")
        ends = (f"--from={source.volume_address}", f"--to={target.volume_address}")
        turn.site.dulse("volume", "move", str(volume), *ends, limit_s=_wait_s(turn))
    return target is not None


def hang_disk(turn: Turn) -> bool:
    """A cluster that can do without a machine must also do without its disk."""
    site = turn.site
    node = turn.pick([node for node in turn.running() if not node.hung_disk])
    if node is None:
        return False
    is_sound = not turn.is_hasty and all(it.is_in_order for it in site.nodes) and are_healthy(audit(site))
    is_safe = is_sound and _is_safe_to_stop(site)
    site.note(f"hang the disk of {node}")
    node.hang_disk()
    if is_safe and (failure := _lasting_failure(site)):
        raise Violation("hung-disk-interrupts", f"it was safe to stop {node}, but {failure}")
    return True


def shrink(turn: Turn) -> bool:
    """From three healthy servers to one, and the volume servers beside them."""
    site = turn.site
    if len(site.masters()) != 3 or not all(node.is_in_order and not node.is_draining for node in site.nodes):
        return False
    site.note("shrink to one server")
    if not follow_remedies(site) or len(site.masters()) != 3:
        return True
    kept, *leaving = turn.random.sample(site.masters(), 3)
    insist(site, "cluster", "set-replication", "000", "--yes")
    for node in leaving:
        _begin_drain(site, node)
        insist(site, "cluster", "drain", node.volume_address)
        insist(site, "cluster", "masters", "remove", node.master_address)
        node.halt()
        if only := [file for file, holders in site.ledger.holders(site.nodes).items() if holders == {node}]:
            raise Violation("drain-leaves-last-copy", f"{node} is drained, and only it has {only[0].name}")
        site.real_masters -= {node.master_inode()}
        site.discard(node)
    site.lost.clear()
    with site.stopped(*site.nodes):
        for node in site.nodes:
            node.intended = {
                name: it for name, it in node.intended.items() if name not in ("peers", "default-replication")
            }
            node.intended |= {} if node is kept else {"master": kept.machine}
            node.flags = dict(node.intended)
    return True


def _wait_s(turn: Turn) -> float:
    return HASTY_WAIT_S if turn.is_hasty else DRAIN_WAIT_S


def _begin_drain(site: Site, node: Node) -> None:
    node.is_draining = True
    # The masters may know the address only as that of a directory that was there before.
    servers = {server for server, address in site.roster.items() if address == node.volume_address}
    if identity := node.identity():
        servers.add(identity.server)
    site.roster = {server: address for server, address in site.roster.items() if server not in servers}
    site.draining |= servers


def insist(site: Site, *words: str) -> None:
    stopwatch = Stopwatch(site)
    while (outcome := site.dulse(*words)).code != 0:
        if outcome.code != 1 or stopwatch.elapsed_s > INSIST_LIMIT_S:
            raise Violation("command-refused", f"dulse {' '.join(words)}: {outcome.output}")
        stopwatch.pause(2)


def _stop_machine(site: Site, machine: str) -> list[Node]:
    """Stops its processes whatever `/cluster/safe-to-stop` says. If that was `safe`, service must go on."""
    nodes = [node for node in site.nodes if node.is_awake and node.machine == machine]
    if _failure_after_stop(site, nodes) is None:
        return nodes
    # The claim may have been older than the last mistake. It is false if it is made again after the detection time.
    start(*nodes)
    stopwatch = Stopwatch(site)
    while stopwatch.elapsed_s < DETECTION_S:
        stopwatch.pause()
    audit(site)
    if failure := _failure_after_stop(site, nodes):
        raise Violation("safe-stop-interrupts", f"it was safe to stop {machine}, but {failure}")
    return nodes


def _failure_after_stop(site: Site, nodes: list[Node]) -> str | None:
    is_safe = _is_safe_to_stop(site)
    for node in nodes:
        node.halt()
        back_up(node)
    return _lasting_failure(site) if is_safe else None


def _is_safe_to_stop(site: Site) -> bool:
    # A disk that is idle is not known to hang.
    is_informed = not site.is_record_lost and not any(node.hung_disk for node in site.nodes)
    return is_informed and any(is_safe_to_stop(node.master_address) for node in site.speakers())


def _lasting_failure(site: Site) -> str | None:
    stopwatch = Stopwatch(site)
    while failure := service_failure(site):
        if stopwatch.elapsed_s >= DETECTION_S:
            return failure
        stopwatch.pause()
    return None
