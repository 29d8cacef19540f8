"""One seed of planned work only: servers are added, drained and balanced, and nobody may notice.

Each event returns False if the site has nothing to apply it to.
"""

import os
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from random import Random

from operator_calm import Timeline, Watcher
from operator_changes import Changes
from operator_events import MIB, SLOW_SYNC_RATE, Scene, slow_disks
from operator_mistakes import MAX_NODES
from operator_nodes import STAGED, Node
from operator_ordinary import AFTERMATH_S, FIRST_OBJECT_BYTES, set_up
from operator_site import Site
from operator_slow_disk import SlowDisk, Speed
from operator_traffic import Traffic, call_fid, require_status
from operator_unnoticed import Monitor, StrictJudge

from seeds import Violation

EVENT_COUNT = 4
# By the number of `dulse server` and of `dulse volume` processes.
SHAPES = {(1, 0): 1, (1, 1): 1, (1, 2): 1, (3, 0): 4, (3, 1): 2}
# At these rates, the copy of a volume with some of the large files takes seconds.
REPAIR_RATES = ("2MB", "4MB")
LARGE_FILES = 12
LARGE_FILE_BYTES = MIB
SLOW_SYNCS_SHARE = 0.3
SYNC_LATENCIES_S = (0.05, 0.2, 0.6)
SAME_COMMAND_SHARE = 0.5
WORK_LIMIT_S = 300


def play_growth(site: Site, skipped: Collection[int]) -> None:
    """Raises Violation. Each event has its own random numbers, so leaving one out changes the others little."""
    set_up(site, Random(f"{site.seed} growth"), SHAPES, REPAIR_RATES)
    timeline = Timeline(site)
    with Traffic(site, timeline.is_up) as traffic, Watcher(site, timeline) as watcher, Monitor(site) as monitor:
        judge = StrictJudge(site, timeline, traffic, watcher, monitor)
        changes = Changes(site, traffic, lambda volume: _is_moving(site, volume))
        _fill(site, traffic, changes)
        judge.require_calm()
        with changes:
            for number in range(1, EVENT_COUNT + 1):
                if number not in skipped:
                    site.step = number
                    _play_event(Scene(site, timeline, traffic, Random(f"{site.seed} growth {number}")))
                    judge.require_calm()
        site.note("read all that was changed, and all objects")
        changes.read_all()
        traffic.read_all_objects()
        judge.require_calm()


def _fill(site: Site, traffic: Traffic, changes: Changes) -> None:
    """Large files alternate with those that will be changed, so that each volume gets both."""

    def submit(master: Node) -> None:
        require_status(call_fid(master.master_address, "POST", "submit", os.urandom(LARGE_FILE_BYTES)), 201)

    master = site.masters()[0]
    for _ in range(LARGE_FILES):
        traffic.begin("large /submit", master, partial(submit, master), stores_data=True).result()
        changes.add_file()
    traffic.upload_large(traffic.gateways()[0], FIRST_OBJECT_BYTES, duration_s=0, is_multipart=False).result()


def _is_moving(site: Site, volume: int) -> bool:
    """Whether a server has a staged copy of the volume, or more servers have its files than it has replicas."""
    servers = site.volume_servers()
    if any((node.directory / STAGED / f"{volume}.dat").exists() for node in servers):
        return True
    return sum(bool(node.volume_files(volume)) for node in servers) > site.promised_replicas


def _play_event(scene: Scene) -> None:
    with _slow_syncs(scene) if scene.chance(SLOW_SYNCS_SHARE) else nullcontext():
        while not scene.random.choices(list(EVENTS), list(EVENTS.values()))[0](scene):
            pass
        time.sleep(AFTERMATH_S)
    scene.site.counts["planned events"] += 1


@contextmanager
def _slow_syncs(scene: Scene) -> Iterator[None]:
    speed = Speed(SLOW_SYNC_RATE, scene.random.choice(SYNC_LATENCIES_S))
    with slow_disks(scene, list(scene.site.nodes), speed):
        yield


def add_server(scene: Scene) -> bool:
    site = scene.site
    if len(site.nodes) >= MAX_NODES:
        return False
    node = site.add_volume_server()
    if len(site.masters()) > 1 and scene.chance(SAME_COMMAND_SHARE):
        node.copy_command(site.masters()[0])
    site.locate(node, scene.random)
    site.note(f"add {node} as `dulse {node.subcommand}`" + f", in rack {node.rack}" * bool(node.rack))
    with scene.timeline.period("down", node):
        node.slow_disk = SlowDisk()
        node.launch()
        node.await_announcement()
    if scene.chance(0.7):
        balance(scene)
    return True


def balance(scene: Scene) -> bool:
    scene.site.note("balance the cluster")
    _require_success(scene.site, "cluster", "balance")
    return True


def drain_server(scene: Scene) -> bool:
    """A server without a master is then retired, as the guide says. One with a master returns to service."""
    site = scene.site
    spare = [node for node in site.volume_servers() if site.has_room(set(site.volume_servers()) - {node})]
    if not spare:
        return False
    node = scene.random.choice(spare)
    site.note(f"drain {node}")
    _require_success(site, "cluster", "drain", node.volume_address)
    scene.traffic.update_ledger()
    if only := [file for file, holders in site.ledger.holders(site.nodes).items() if holders == {node}]:
        raise Violation("drain-leaves-last-copy", f"{node} is drained, and only it has {only[0].name}")
    time.sleep(scene.random.uniform(0, AFTERMATH_S))
    if node.has_master:
        site.note(f"cancel the drain of {node}")
        _require_success(site, "cluster", "drain", "--cancel", node.volume_address)
    else:
        _retire(scene, node)
    return True


def _retire(scene: Scene, node: Node) -> None:
    site = scene.site
    site.note(f"stop {node}, and forget it")
    with scene.timeline.period("down", node):
        node.halt()
        site.nodes.remove(node)
    time.sleep(scene.random.uniform(0, AFTERMATH_S))
    _require_success(site, "cluster", "forget", node.volume_address)


def _require_success(site: Site, *words: str) -> None:
    outcome = site.dulse(*words, limit_s=WORK_LIMIT_S)
    if outcome.code != 0:
        raise Violation("command-refused", f"dulse {' '.join(words)}: {outcome.output}")


EVENTS: dict[Callable[[Scene], bool], int] = {add_server: 4, drain_server: 4, balance: 1}
