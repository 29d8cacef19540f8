"""One seed of the fid API: what users do, mixed with what clusters go through.

Each seed uses a random subset of the steps and of the kinds of file (swarm testing). A step can undo what others have
built up, as an erase does, so histories without it reach other states.
"""

import os
import time
from collections.abc import Collection, Mapping
from pathlib import Path
from random import Random

from operator_site import Site

from process import ScriptError

from . import cleanup, events, recovery, uploads, writes
from .clocks import Clocks
from .events import Fault
from .reads import verify_all
from .world import Step, World

FILE_STEPS = 50
FIRST_UPLOADS = 4
# Of each: the share of the seeds that use it, and its weight in those.
USER_STEPS: dict[Step, tuple[float, int]] = {
    writes.upload: (1, 8),
    writes.delete: (1, 10),
    writes.overwrite: (0.5, 8),
    writes.upload_large: (0.2, 3),
    writes.break_off_upload: (0.15, 2),
    uploads.begin: (0.8, 5),
    uploads.resume: (0.8, 6),
    recovery.undelete_range: (0.7, 3),
    recovery.undelete_fid: (0.4, 3),
    recovery.back_up: (0.2, 1),
    recovery.restore: (0.3, 3),
    cleanup.list_files: (0.5, 1),
    cleanup.compare: (0.5, 3),
    cleanup.erase: (0.4, 2),
    events.vacuum: (0.8, 4),
}
CLUSTER_STEPS: dict[Step, tuple[float, int]] = {
    events.pass_time: (0.4, 2),
    events.move: (0.4, 2),
    events.encode: (0.25, 1),
    events.drain: (0.4, 3),
    events.forget: (0.25, 2),
}
FAULTS: dict[Fault, tuple[float, int]] = {
    events.killed_server: (0.35, 2),
    events.full_disk: (0.25, 2),
    events.wrong_clock: (0.35, 3),
}
# They take seconds each, so a seed has no more than this many cluster steps and faults.
MAX_SLOW_STEPS = 4
STEPS_DURING_FAULT = 8
# The pause before each of those steps, so that the master may notice the fault, and begin repairs.
FAULT_PAUSES_S = (0, 0, 0.2, 0.5)
# Those that the seed uses end it, in this order.
LAST_STEPS = (recovery.undelete_range, cleanup.erase, cleanup.compare, cleanup.erase)
TRAIT_SHARES = {"manifests": 0.5, writes.LONG_TTL: 0.25, writes.BRIEF_TTL: 0.3}
WRITE_KEY_SHARE, READ_KEY_SHARE = 0.4, 0.3
UNREPLICATED_SHARE = 0.25


def play_files(site: Site, skipped: Collection[int]) -> None:
    """Raises Violation. Each step has its own random numbers, so leaving one out changes the others little."""
    random = Random(f"{site.seed} files")
    user_steps = _subset(random, USER_STEPS)
    cluster_steps = _subset(random, CLUSTER_STEPS)
    faults = _subset(random, FAULTS)
    world = _set_up(site, random)
    for _ in range(FIRST_UPLOADS):
        writes.upload(world, random)

    slow_weight = sum(cluster_steps.values()) + sum(faults.values())
    slow_steps = random.sample(range(3, FILE_STEPS + 1), min(slow_weight, MAX_SLOW_STEPS))
    for number in range(1, FILE_STEPS + 1):
        if number in skipped:
            continue
        site.step, turn = number, Random(f"{site.seed} files {number}")
        world.known.moments.append(world.clocks.now())
        if number not in slow_steps:
            _take_step(world, turn, user_steps)
            continue
        if turn.randrange(slow_weight) < sum(faults.values()):
            _go_through(_choose(turn, faults), world, turn, user_steps)
        else:
            _choose(turn, cluster_steps)(world, turn)
        verify_all(world, turn)

    site.step = FILE_STEPS + 1
    uploads.abandon_all(world, random)
    for step in LAST_STEPS:
        if step in user_steps:
            step(world, random)
    verify_all(world, random)
    for node in site.nodes:
        node.require_running()
    if not site.counts["writes by fid"]:
        raise ScriptError("no write was acknowledged")


def _subset[T](random: Random, table: Mapping[T, tuple[float, int]]) -> dict[T, int]:
    return {item: weight for item, (share, weight) in table.items() if random.random() < share}


def _choose[T](random: Random, weights: Mapping[T, int]) -> T:
    return random.choices(list(weights), list(weights.values()))[0]


def _take_step(world: World, random: Random, steps: Mapping[Step, int]) -> None:
    while not _choose(random, steps)(world, random):
        pass


def _go_through(fault: Fault, world: World, random: Random, user_steps: Mapping[Step, int]) -> None:
    pause_s = random.choice(FAULT_PAUSES_S)
    with world.fault(), fault(world, random):
        for _ in range(STEPS_DURING_FAULT):
            time.sleep(pause_s)
            _take_step(world, random, user_steps)


def _set_up(site: Site, random: Random) -> World:
    """Starts a master, and one volume server more than a file has replicas."""
    site.dulse("cluster", "new-secret", str(site.secret))
    clocks = Clocks(site.root / "clocks")
    site.command_variables = clocks.variables_for("commands")
    traits = {trait for trait, share in TRAIT_SHARES.items() if random.random() < share}
    replicas = 1 if random.random() < UNREPLICATED_SHARE else 2
    flags = {}
    if random.random() < WRITE_KEY_SHARE:
        key = _new_key(site.root / "write.key")
        flags["jwt-signing-key-file"] = site.command_variables["DULSE_JWT_SIGNING_KEY_FILE"] = str(key)
    world = World(site, clocks, traits, flags, replicas)
    if random.random() < READ_KEY_SHARE:
        key = _new_key(site.root / "read.key")
        flags["jwt-read-signing-key-file"] = site.command_variables["DULSE_JWT_READ_SIGNING_KEY_FILE"] = str(key)
        flags["public-collections"], world.read_key = "/", key.read_text()
    world.known.moments.append(clocks.now() - 60)

    replication = f"00{replicas - 1}"
    master = site.add("master", flags | {"ip": site.new_machine(), "default-replication": replication})
    master.reconfigure(clocks.variables_for(master.name) | {"trusted-clients": "127.0.0.0/8"})
    master.launch()
    master.await_announcement()
    servers = ", ".join(str(world.add_volume_server()) for _ in range(replicas + 1))
    keys = "; a write key" * world.has_write_key + "; a read key" * bool(world.read_key)
    site.note(f"start {master}, {servers}; replication {replication}{keys}")
    world.await_health()
    return world


def _new_key(path: Path) -> Path:
    path.write_text(os.urandom(32).hex())
    path.chmod(0o600)
    return path
