"""One seed without mistakes: a cluster under traffic, and ordinary events, after each of which it must be calm."""

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import nullcontext
from random import Random

import operator_events as events
import operator_locations as locations
from operator_calm import Judge, Timeline, Watcher
from operator_events import MIB, Scene
from operator_remedies import follow_remedies
from operator_site import Site
from operator_slow_disk import SlowDisk
from operator_traffic import GATEWAY_FLAGS, Traffic

EVENT_COUNT = 4
EVENTS: dict[Callable[[Scene], bool], int] = {
    events.large_uploads: 1,
    events.busy_disks: 3,
    events.pause_one: 3,
    events.pause_all: 2,
    events.planned_restart: 4,
    events.interrupted_move: 4,
    events.cancelled_drain: 3,
    events.election_with_slow_syncs: 2,
    locations.change_rack: 3,
    locations.change_address: 4,
}
SLOW_DISK_SHARE = 0.4
# By the number of `dulse server` and of `dulse volume` processes.
SHAPES = {(1, 0): 1, (1, 1): 2, (1, 2): 2, (3, 0): 5, (3, 1): 2}
# At the lower rate, the copy of a volume takes seconds.
REPAIR_RATES = ("100MB", "100MB", "8MB")
RACKS_SHARE = 0.5
# Of the replicated clusters with racks, these have replication 010.
ACROSS_RACKS_SHARE = 0.5
NAMES_SHARE = 0.4
FIRST_OBJECT_BYTES = 8 * MIB
# The cluster may react to an event only after it has ended.
AFTERMATH_S = 2


def play_ordinary(site: Site, skipped: Collection[int]) -> None:
    """Raises Violation. Each event has its own random numbers, so leaving one out changes the others little."""
    set_up(site, Random(f"{site.seed} ordinary"), SHAPES, REPAIR_RATES)
    timeline = Timeline(site)
    with Traffic(site, timeline.is_up) as traffic, Watcher(site, timeline) as watcher:
        judge = Judge(site, timeline, traffic, watcher)
        traffic.upload_large(traffic.gateways()[0], FIRST_OBJECT_BYTES, duration_s=0, is_multipart=False)
        judge.require_calm()
        for number in range(1, EVENT_COUNT + 1):
            if number not in skipped:
                site.step = number
                _play_event(Scene(site, timeline, traffic, Random(f"{site.seed} ordinary {number}")))
                judge.require_calm()
        site.note("read all objects")
        traffic.read_all_objects()
        judge.require_calm()


def _play_event(scene: Scene) -> None:
    with events.random_slow_disks(scene) if scene.chance(SLOW_DISK_SHARE) else nullcontext():
        while not scene.random.choices(list(EVENTS), list(EVENTS.values()))[0](scene):
            pass
        time.sleep(AFTERMATH_S)
    scene.site.counts["ordinary events"] += 1


def set_up(site: Site, random: Random, shapes: Mapping[tuple[int, int], int], repair_rates: Sequence[str]) -> None:
    """Starts a cluster, and waits until it is healthy."""
    site.dulse("cluster", "new-secret", str(site.secret))
    server_count, volume_server_count = random.choices(list(shapes), list(shapes.values()))[0]
    site.repair_rate = random.choice(repair_rates)
    is_replicated = server_count > 1 or (volume_server_count > 0 and random.random() < 0.4)
    site.has_names = random.random() < NAMES_SHARE
    site.has_racks = random.random() < RACKS_SHARE
    replication = "001" if is_replicated else "000"
    if is_replicated and site.has_racks and random.random() < ACROSS_RACKS_SHARE:
        replication = "010"
        site.promised_racks = 2

    for _ in range(server_count):
        site.locate(site.add("server", GATEWAY_FLAGS | {"ip": site.new_machine()}), random)
    flags = {"peers": ",".join(node.intended_host for node in site.nodes)} if server_count > 1 else {}
    if server_count == 1 or replication != "001":
        flags["default-replication"] = replication
    for node in site.nodes:
        node.reconfigure(flags)
    for _ in range(volume_server_count):
        site.locate(site.add_volume_server(), random)

    nodes = ", ".join(f"{node}" + f" in {node.rack}" * site.has_racks for node in site.nodes)
    site.note(f"start {nodes}{', by name' * site.has_names}; replication {replication}; repair rate {site.repair_rate}")
    for node in site.nodes:
        node.slow_disk = SlowDisk()
        node.launch()
    for node in site.nodes:
        node.await_announcement()
    follow_remedies(site)
