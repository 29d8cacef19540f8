"""One seed without mistakes: a cluster under traffic, and ordinary events, after each of which it must be calm."""

import time
from collections.abc import Callable, Collection
from contextlib import nullcontext
from random import Random

import operator_events as events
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
}
SLOW_DISK_SHARE = 0.4
# By the number of `dulse server` and of `dulse volume` processes.
SHAPES = {(1, 0): 1, (1, 1): 2, (1, 2): 2, (3, 0): 5, (3, 1): 2}
# At the lower rate, the copy of a volume takes seconds.
REPAIR_RATES = ("100MB", "100MB", "8MB")
FIRST_OBJECT_BYTES = 8 * MIB
# The cluster may react to an event only after it has ended.
AFTERMATH_S = 2


def play_ordinary(site: Site, skipped: Collection[int]) -> None:
    """Raises Violation. Each event has its own random numbers, so leaving one out changes the others little."""
    site.dulse("cluster", "new-secret", str(site.secret))
    _set_up(site, Random(f"{site.seed} ordinary"))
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
    with events.slow_disks(scene) if scene.chance(SLOW_DISK_SHARE) else nullcontext():
        while not scene.random.choices(list(EVENTS), list(EVENTS.values()))[0](scene):
            pass
        time.sleep(AFTERMATH_S)
    scene.site.counts["ordinary events"] += 1


def _set_up(site: Site, random: Random) -> None:
    servers, volume_servers = random.choices(list(SHAPES), list(SHAPES.values()))[0]
    site.repair_rate = random.choice(REPAIR_RATES)
    hosts = [site.new_machine() for _ in range(servers)]
    is_replicated = servers > 1 or (volume_servers > 0 and random.random() < 0.4)
    replication = "001" if is_replicated else "000"
    flags = {"peers": ",".join(hosts)} if servers > 1 else {"default-replication": replication}
    for host in hosts:
        site.add("server", flags | GATEWAY_FLAGS | {"ip": host})
    for _ in range(volume_servers):
        site.add_volume_server()
    site.note(f"start {', '.join(map(str, site.nodes))}; replication {replication}; repair rate {site.repair_rate}")
    for node in site.nodes:
        node.slow_disk = SlowDisk()
        node.launch()
    for node in site.nodes:
        node.await_announcement()
    follow_remedies(site)
