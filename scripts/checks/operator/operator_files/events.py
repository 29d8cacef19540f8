"""What a cluster goes through during a history of files: maintenance, time, and faults."""

import shutil
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from random import Random

from operator_claims import status_of
from operator_nodes import Node
from operator_procedures import insist

from launcher import run

from . import writes
from .world import DISK_BYTES, RESERVE_BYTES, World

HOUR_S = 3600
LEAP_S = 8 * HOUR_S
# Time never catches up with a clock that was ahead: its stamps could not be told from right ones.
MAX_PASSED_S = LEAP_S - HOUR_S
# A server with a wrong clock takes the master's time, of which it may have heard this late.
CLOCK_LAG_S = 5
LATEST_KILL_S = 0.03

# The user goes on while the context is open.
Fault = Callable[[World, Random], AbstractContextManager[None]]


def vacuum(world: World, random: Random) -> bool:
    _run_beside_writes(world, random, "volume", "vacuum", "--garbage-threshold=0")
    return True


def move(world: World, random: Random) -> bool:
    if not (holders := _holders(world)):
        return False
    volume = random.choice(sorted(holders))
    targets = [node for node in world.site.volume_servers() if node.volume_address not in holders[volume]]
    if targets:
        ends = (f"--from={random.choice(sorted(holders[volume]))}", f"--to={random.choice(targets).volume_address}")
        _run_beside_writes(world, random, "volume", "move", str(volume), *ends)
        world.await_health()
    return bool(targets)


def encode(world: World, random: Random) -> bool:
    if world.replicas == 1 or not (holders := _holders(world)):
        return False
    with world.disturbance():
        _run_beside_writes(world, random, "volume", "encode", str(random.choice(sorted(holders))), "--code=2+1")
        world.await_health()
    return True


def drain(world: World, random: Random) -> bool:
    """A new server takes the place of an old one."""
    old = _any_holder(world, random)
    world.site.note(f"add {world.add_volume_server()}, and drain {old}")
    world.await_health()
    if _run_beside_writes(world, random, "cluster", "drain", old.volume_address) != 0:
        insist(world.site, "cluster", "drain", old.volume_address)
    old.halt()
    world.discard(old)
    insist(world.site, "cluster", "forget", old.volume_address)
    world.await_health()
    return True


def forget(world: World, random: Random) -> bool:
    """A server is lost with its disk, and a new one takes its place."""
    if world.replicas == 1:
        return False
    lost = _any_holder(world, random)
    with world.fault():
        world.site.note(f"lose {lost}, forget it, and add {world.add_volume_server()}")
        world.discard(lost)
        insist(world.site, "cluster", "forget", lost.volume_address, "--yes")
    return True


def pass_time(world: World, _: Random) -> bool:
    if world.clocks.passed_s >= MAX_PASSED_S:
        return False
    world.site.note("let an hour pass")
    world.clocks.advance(HOUR_S)
    for file in world.known.files.values():
        if file.is_brief:
            file.record(world.clocks.now(), None)
    world.await_health()
    return True


@contextmanager
def killed_server(world: World, random: Random) -> Iterator[None]:
    """The server dies during the user's next request, or between two."""
    node = _any_holder(world, random)
    world.site.note(f"kill {node}")
    assert node.process
    killer = threading.Timer(random.uniform(0, LATEST_KILL_S), node.process.kill)
    killer.start()
    yield
    killer.join()
    node.kill9()
    world.site.note(f"start {node}")
    node.launch()
    node.await_announcement()


@contextmanager
def full_disk(world: World, random: Random) -> Iterator[None]:
    node = _any_holder(world, random)
    free_bytes = random.choice([64 << 10, RESERVE_BYTES // 2, RESERVE_BYTES + (64 << 10)])
    world.site.note(f"leave {free_bytes} bytes free on the disk of {node}")
    node.set_frozen(True)
    _resize(node, shutil.disk_usage(node.directory).used + free_bytes)
    node.set_frozen(False)
    yield
    world.site.note(f"free the disk of {node}")
    _resize(node, DISK_BYTES)


@contextmanager
def wrong_clock(world: World, random: Random) -> Iterator[None]:
    node, error_s = _any_holder(world, random), random.choice([-LEAP_S, LEAP_S])
    world.site.note(f"step the clock of {node} by {error_s // HOUR_S:+} hours")
    known = world.known
    known.has_clock_leapt = True
    known.moments = [moment for moment in known.moments if moment < world.clocks.now() - CLOCK_LAG_S]
    world.clocks.set_error(node.name, error_s)
    yield
    world.site.note(f"correct the clock of {node}")
    world.clocks.set_error(node.name, 0)


def _run_beside_writes(world: World, random: Random, *words: str) -> int | None:
    """Returns the command's exit code."""
    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(world.dulse, *words)
        for _ in range(random.randrange(3)):
            random.choice([writes.upload, writes.delete])(world, random)
        return command.result().code


def _holders(world: World) -> dict[int, list[str]]:
    """The servers of each volume that has had a file."""
    status = status_of(world.master)
    used = {int(fid.partition(",")[0]) for fid in world.known.files}
    return {volume: servers for volume, servers in status.holders.items() if volume in used} if status else {}


def _any_holder(world: World, random: Random) -> Node:
    """A volume server, if possible one with files."""
    servers = world.site.volume_servers()
    addresses = {address for servers in _holders(world).values() for address in servers}
    return random.choice([node for node in servers if node.volume_address in addresses] or servers)


def _resize(node: Node, size_bytes: int) -> None:
    run("mount", "-o", f"remount,size={size_bytes}", node.directory)
