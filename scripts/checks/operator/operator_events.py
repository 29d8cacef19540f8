"""The ordinary events: what happens to a cluster although nobody makes a mistake, and nothing breaks.

Each event ends with every server running and none draining. It returns False if the site has nothing to apply it to.
"""

import time
from collections.abc import Iterator
from concurrent.futures import wait
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random

from operator_calm import Timeline
from operator_claims import leads, status_of
from operator_ledger import FILE_BYTES
from operator_nodes import STAGED, Flags, Node
from operator_procedures import insist
from operator_site import Site
from operator_slow_disk import Speed
from operator_stopwatch import Stopwatch
from operator_traffic import Traffic

from seeds import Violation

MIB = 1 << 20
# From a memory card to a busy network disk.
DISK_RATES = (2 * MIB, 5 * MIB, 20 * MIB)
DISK_LATENCIES_S = (0.01, 0.05, 0.2, 0.8)
# A disk with this rate delays a sync only by its latency.
SLOW_SYNC_RATE = 1000 * MIB
ELECTION_SYNC_S = 0.6
ELECTION_LIMIT_S = 15
ELECTION_PAUSE_S = 0.3
# The servers may share their storage.
ALL_DISKS_SHARE = 0.2
# Around the time after which a disk is stalled, and below that after which its replicas are replaced.
BUSY_DISK_S = (2, 4, 6, 9)
# A server notices a stall at its next tick, and reports it in its next heartbeat.
STALL_REPORT_S = 1
# On both sides of the manual's timeouts: of an election, a lease, a stalled disk, a repair and a failed disk.
PAUSES_S = {0.7: 1, 2: 2, 4: 4, 7: 4, 12: 3, 33: 1}
ABSENCES_S = (0, 0, 1, 5, 12)
# Below and above the 8 MiB of one needle.
LARGE_SIZES = (2 * MIB, 3 * MIB, 5 * MIB, 10 * MIB)
# Most last longer than `prepare-stop` takes.
UPLOAD_DURATIONS_S = (2, 10)
LONGEST_DELAY_S = 4
MOMENTS = {
    "at a random time": 1,
    "when a copy is staged": 2,
    "when a replica is created": 1,
    "when a replica has its data": 2,
}
COPY_LIMIT_S = 8
LOOK_PAUSE_S = 0.01


@dataclass(frozen=True)
class Scene:
    """The cluster under traffic, and the choices of one event."""

    site: Site
    timeline: Timeline
    traffic: Traffic
    random: Random

    def chance(self, share: float) -> bool:
        return self.random.random() < share


def random_slow_disks(scene: Scene) -> AbstractContextManager[None]:
    nodes = _owners_of_disks(scene)
    return slow_disks(scene, nodes, Speed(scene.random.choice(DISK_RATES), scene.random.choice(DISK_LATENCIES_S)))


@contextmanager
def slow_disks(scene: Scene, nodes: list[Node], speed: Speed) -> Iterator[None]:
    """For the time of another event."""
    site = scene.site
    site.note(f"slow the disk of {_names(nodes)} to {speed}")
    disks = [node.slow_disk for node in nodes if node.slow_disk]
    with scene.timeline.period("slow", *nodes):
        for disk in disks:
            disk.set_speed(speed)
        yield
        for disk in disks:
            disk.set_speed(None)
        # A sync that is still held can stall its disk, and the finding must reach the status before it is judged.
        last_end = max((disk.held_until for disk in disks), default=0)
        time.sleep(max(0, last_end - time.monotonic()) + STALL_REPORT_S)
    site.note("  the disks are fast again")


def busy_disks(scene: Scene) -> bool:
    nodes = _owners_of_disks(scene)
    duration_s = scene.random.choice(BUSY_DISK_S)
    scene.site.note(f"another program occupies the disk of {_names(nodes)} for {duration_s} s")
    with scene.timeline.period("slow", *nodes):
        for disk in filter(None, (node.slow_disk for node in nodes)):
            disk.occupy(duration_s)
        time.sleep(duration_s)
    return True


def election_with_slow_syncs(scene: Scene) -> bool:
    """Each vote needs a sync, as on busy hard disks."""
    site = scene.site
    if len(site.masters()) < 3:
        return False
    with slow_disks(scene, site.masters(), Speed(SLOW_SYNC_RATE, ELECTION_SYNC_S)):
        time.sleep(scene.random.uniform(0, LONGEST_DELAY_S))
        leader = _await_leader(site, site.masters())
        site.note(f"kill {leader}, the leader")
        with scene.timeline.period("down", leader), scene.timeline.period("silenced", leader):
            leader.halt(is_orderly=False)
            successor = _await_leader(site, [node for node in site.masters() if node is not leader])
            site.note(f"  {successor} leads; start {leader}")
            leader.launch()
            leader.await_announcement()
    return True


def _await_leader(site: Site, masters: list[Node]) -> Node:
    stopwatch = Stopwatch(site)
    while not (leader := next((node for node in masters if leads(node.master_address)), None)):
        if stopwatch.elapsed_s > ELECTION_LIMIT_S:
            raise Violation("no-leader", f"none of {_names(masters)} leads after {ELECTION_LIMIT_S} s")
        stopwatch.pause(ELECTION_PAUSE_S)
    return leader


def large_uploads(scene: Scene) -> bool:
    with _large_uploads(scene, scene.traffic.gateways()):
        pass
    return True


def pause_one(scene: Scene) -> bool:
    _pause(scene, [scene.random.choice(scene.site.nodes)])
    return True


def pause_all(scene: Scene) -> bool:
    """As when a laptop sleeps, or the host of all virtual machines takes a snapshot."""
    _pause(scene, scene.random.sample(scene.site.nodes, len(scene.site.nodes)))
    return True


def planned_restart(scene: Scene) -> bool:
    """As the guide says, while large uploads arrive at the other servers."""
    site = scene.site
    node = scene.random.choice(site.nodes)
    if scene.chance(0.3):
        site.note(f"announce maintenance of {node}")
        insist(site, "cluster", "maintenance", node.volume_address, "--for=10m")
    prepare = ("cluster", "prepare-stop", node.volume_address, "--timeout=50s")
    is_prepared_early = scene.chance(0.3)
    if is_prepared_early:
        insist(site, *prepare)
    with _large_uploads(scene, [it for it in scene.traffic.gateways() if it is not node]):
        time.sleep(scene.random.uniform(0.2, UPLOAD_DURATIONS_S[0]))
        if not is_prepared_early:
            insist(site, *prepare)
        restart(scene, node, is_orderly=True)
    return True


def interrupted_move(scene: Scene) -> bool:
    site = scene.site
    random = scene.random
    status = status_of(site.masters()[0].master_address)
    servers = {node.volume_address: node for node in site.volume_servers()}
    moves = [
        (volume, servers[source], target)
        for volume, holders in sorted(status.holders.items() if status else ())
        for source in holders
        for address, target in servers.items()
        if address not in holders
    ]
    if not moves:
        return False
    # Most of the time that moves take goes to the large volumes.
    sizes = [1 + source.volume_bytes(volume) for volume, source, _ in moves]
    volume, source, target = random.choices(moves, sizes if scene.chance(0.7) else None)[0]
    site.note(f"have volume {volume} moved from {source} to {target}")
    ends = (f"--from={source.volume_address}", f"--to={target.volume_address}")
    _begin_copying(scene, "volume", "move", str(volume), *ends)
    _interrupt(scene, [source, target, target, random.choice(site.masters())])
    return True


def cancelled_drain(scene: Scene) -> bool:
    site = scene.site
    if len(site.volume_servers()) <= site.promised_replicas:
        return False
    node = scene.random.choice(site.volume_servers())
    site.note(f"drain {node}")
    with scene.timeline.period("draining", node):
        _begin_copying(scene, "cluster", "drain", node.volume_address)
        if scene.chance(0.4):
            _interrupt(scene, site.nodes)
            time.sleep(scene.random.uniform(0, LONGEST_DELAY_S))
        site.note(f"cancel the drain of {node}")
        insist(site, "cluster", "drain", "--cancel", node.volume_address)
    return True


def _begin_copying(scene: Scene, *command: str) -> None:
    """Interrupts the command at a random time, or as soon as a disk shows that a copy has progressed."""
    moment = scene.random.choices(list(MOMENTS), list(MOMENTS.values()))[0]
    delay_s = scene.random.uniform(0.3, LONGEST_DELAY_S)
    directory = STAGED if moment == "when a copy is staged" else "."
    before = _volume_files(scene.site, directory)
    with scene.site.running(*command) as has_ended:
        if moment == "at a random time":
            time.sleep(delay_s)
        else:
            least_bytes = 0 if moment == "when a replica is created" else FILE_BYTES
            deadline = time.monotonic() + COPY_LIMIT_S
            while not has_ended() and time.monotonic() < deadline:
                sizes = _volume_files(scene.site, directory)
                if any(sizes[file] >= least_bytes for file in sizes.keys() - before.keys()):
                    break
                time.sleep(LOOK_PAUSE_S)
    scene.site.note(f"  interrupt the command {moment}")


def _volume_files(site: Site, directory: str) -> dict[Path, int]:
    """The size of each, in this directory of every server."""
    sizes = {}
    for node in site.volume_servers():
        for path in (node.directory / directory).glob("[0-9]*.dat"):
            with suppress(FileNotFoundError):
                sizes[path] = path.stat().st_size
    return sizes


def _interrupt(scene: Scene, nodes: list[Node]) -> None:
    node = scene.random.choice(nodes)
    how = scene.random.choice(["pause", "pause", "stop", "kill"])
    if how == "pause":
        _pause(scene, [node])
    else:
        restart(scene, node, is_orderly=how == "stop")


def _pause(scene: Scene, nodes: list[Node]) -> None:
    pause_s = scene.random.choices(list(PAUSES_S), list(PAUSES_S.values()))[0]
    scene.site.note(f"pause {_names(nodes)} for {pause_s} s")
    # So that the pause catches work in progress.
    scene.traffic.send_one_of_each()
    time.sleep(scene.random.uniform(0, LOOK_PAUSE_S))
    missed = [] if set(scene.site.masters()) <= set(nodes) else nodes
    period = scene.timeline.period
    with period("down", *nodes), period("silenced", *nodes), period("missed", *missed):
        for node in nodes:
            node.set_frozen(True)
        scene.traffic.send_one_of_each()
        time.sleep(pause_s)
        for node in nodes:
            node.set_frozen(False)
    scene.traffic.send_one_of_each()


def restart(scene: Scene, node: Node, *, is_orderly: bool, changed_flags: Flags | None = None) -> None:
    absence_s = scene.random.choice(ABSENCES_S)
    scene.site.note(f"{'stop' if is_orderly else 'kill'} {node}, and start it after {absence_s} s")
    with scene.timeline.period("down", node), scene.timeline.period("silenced", *([] if is_orderly else [node])):
        node.halt(is_orderly=is_orderly)
        scene.traffic.send_one_of_each()
        time.sleep(absence_s)
        node.reconfigure(changed_flags or {})
        node.launch()
        node.await_announcement()
    scene.site.note(f"  {node} is ready")
    scene.traffic.send_one_of_each()


@contextmanager
def _large_uploads(scene: Scene, gateways: list[Node]) -> Iterator[None]:
    random = scene.random
    uploads = []
    for gateway in random.sample(gateways, min(2, len(gateways))):
        size_bytes = random.choice(LARGE_SIZES)
        duration_s = random.uniform(*UPLOAD_DURATIONS_S)
        scene.site.note(f"upload {size_bytes // MIB} MiB to {gateway} within {duration_s:.1f} s")
        uploads.append(scene.traffic.upload_large(gateway, size_bytes, duration_s, is_multipart=scene.chance(0.3)))
    yield
    wait(uploads)


def _owners_of_disks(scene: Scene) -> list[Node]:
    nodes = scene.site.nodes
    return list(nodes) if scene.chance(ALL_DISKS_SHARE) else [scene.random.choice(nodes)]


def _names(nodes: list[Node]) -> str:
    return ", ".join(map(str, nodes))
