"""One seed of repairs: a machine or a disk is lost, loops or is drained, perhaps beside a faulty disk."""

import os
import threading
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager
from random import Random

from operator_faulty_disk import SECTOR_BYTES, FaultyDisk
from operator_ledger import send
from operator_nodes import Node
from operator_progress import REPLICAS, Trouble, require_progress
from operator_site import Site
from operator_traffic import GATEWAY_FLAGS

from launcher import wait_until
from seeds import Violation

MASTER_FLAGS = {"volume-size-limit": "1MB", "erasure-coding": "off"}
# At this rate, the copy of a volume outlasts a run of a looping server.
REPAIR_RATE = "400KB"
SEVERAL_DISKS_SHARE = 0.4
SSD_SHARE = 0.4
UPLOADS = 24
FILLER_BYTES = 200_000
LOOP_PAUSE_S = 1
READ_LIMIT_S = 60


def play_repairs(site: Site, skipped: Collection[int]) -> None:
    """Raises Violation. Step 1 is the faulty disk, and step 2 the loss or the drain."""
    random = Random(f"{site.seed} repairs")
    _set_up(site, random)
    holders = [node for node in site.nodes if node.volumes()]
    with_ssd = [node for node in holders if node.disk_type]
    victim = random.choice(with_ssd if with_ssd and random.random() < 0.7 else holders)
    fault = random.choice([None, _fail_copies, _wear_disk])
    causes = [_stop, _crash_loop, _lose_in_maintenance, _drain, _drain, *[_lose_disk] * 2 * (len(victim.disks) > 1)]
    cause: Callable[[Site, Node, Random], AbstractContextManager[Trouble]] = random.choice(causes)
    site.step = 1
    if fault and site.step not in skipped:
        fault(site, victim, Random(f"{site.seed} fault"))
    site.step = 2
    if site.step not in skipped:
        with cause(site, victim, random) as trouble:
            require_progress(site, trouble)
        site.counts["repairs and drains"] += 1
    site.note("read all files")
    _require_files(site, [node for node in site.nodes if node is not victim])


def _set_up(site: Site, random: Random) -> None:
    site.dulse("cluster", "new-secret", str(site.secret))
    site.repair_rate = REPAIR_RATE
    site.promised_replicas = REPLICAS
    masters = [site.add("server", GATEWAY_FLAGS | MASTER_FLAGS | {"ip": site.new_machine()}) for _ in range(3)]
    for node in masters:
        node.reconfigure({"peers": ",".join(master.intended_host for master in masters)})
    if random.random() < 0.5:
        site.add_volume_server().copy_command(masters[0])
    for node in site.nodes:
        node.disk_count = 3 if random.random() < SEVERAL_DISKS_SHARE else 1
    has_ssds = random.random() < SSD_SHARE
    for _ in range(REPLICAS * has_ssds):
        site.add_volume_server().disk_type = "ssd"
    site.note("start " + ", ".join(f"{it} with {it.disk_count} {it.disk_type or 'hdd'}" for it in site.nodes))
    for node in site.nodes:
        node.slow_disk = FaultyDisk()
        node.launch()
    for node in site.nodes:
        node.await_announcement()
    site.dulse("cluster", "wait", "--healthy", "--timeout=50s")
    for number in range(UPLOADS):
        _upload(site, masters[0], "?disk=ssd" if has_ssds and number % 3 == 0 else "")


def _upload(site: Site, master: Node, query: str) -> None:
    """A file of the ledger, and a large one that may get a bad sector."""
    address = master.master_address
    wait_until("an upload", lambda: send(address, f"/submit{query}", os.urandom(FILLER_BYTES)).status == 201, 60)
    wait_until("an upload", lambda: site.ledger.submit(address, REPLICAS, query).status == 201, 60)


def _disk_of(node: Node) -> FaultyDisk:
    assert isinstance(node.slow_disk, FaultyDisk)
    return node.slow_disk


def _fail_copies(site: Site, victim: Node, random: Random) -> None:
    others = [node for node in site.nodes if node is not victim]
    for node in random.sample(others, random.choice([1, len(others)])):
        site.note(f"every copy to {node} fails")
        _disk_of(node).fail_copies(node.volumes())


def _wear_disk(site: Site, victim: Node, random: Random) -> None:
    """Puts a bad sector under a large file, in either replica of one of the victim's volumes."""
    replicas = [(node, path) for node in site.nodes for it in victim.volumes() for path in node.volume_files(it)]
    replicas = [it for it in replicas if it[1].suffix == ".dat" and it[1].stat().st_size > FILLER_BYTES]
    if not replicas:
        return
    node, path = random.choice(replicas)
    data = path.read_bytes()
    small = [data.find(file.content) for file in site.ledger.files if file.content in data]
    sectors = range(SECTOR_BYTES, len(data) - SECTOR_BYTES, SECTOR_BYTES)
    offset = random.choice([it for it in sectors if all(abs(it - at) > 2 * SECTOR_BYTES for at in small)])
    site.note(f"{path.name} of {node} gets a bad sector at {offset}")
    _disk_of(node).wear(path, offset)


@contextmanager
def _stop(site: Site, victim: Node, _: Random) -> Iterator[Trouble]:
    site.note(f"lose {victim}")
    victim.halt(is_orderly=False)
    yield Trouble(victim, victim.disks)


@contextmanager
def _lose_in_maintenance(site: Site, victim: Node, random: Random) -> Iterator[Trouble]:
    site.note(f"announce an hour of maintenance for {victim}")
    site.dulse("cluster", "maintenance", victim.machine, "--for=1h")
    with _stop(site, victim, random) as trouble:
        yield trouble


@contextmanager
def _lose_disk(site: Site, victim: Node, random: Random) -> Iterator[Trouble]:
    disk = random.choice([disk for disk in victim.disks if any(disk.glob("*.dat"))])
    site.note(f"unmount {disk.name} of {victim}")
    disk.rename(disk.with_suffix(".unmounted"))
    disk.mkdir()
    yield Trouble(victim, [disk])


@contextmanager
def _drain(site: Site, victim: Node, _: Random) -> Iterator[Trouble]:
    site.note(f"drain {victim}")
    with site.running("cluster", "drain", victim.machine):
        yield Trouble(victim, victim.disks)


@contextmanager
def _crash_loop(site: Site, victim: Node, random: Random) -> Iterator[Trouble]:
    run_s = random.choice([0.3, 1.5])
    site.note(f"{victim} crashes {run_s} s after each start")
    has_ended = threading.Event()

    def loop() -> None:
        while not has_ended.is_set():
            victim.halt(is_orderly=False)
            time.sleep(LOOP_PAUSE_S)
            victim.launch()
            victim.await_port()
            has_ended.wait(run_s)

    def end() -> None:
        has_ended.set()
        thread.join()
        trouble.disks, trouble.repair = [], None

    thread = threading.Thread(target=loop)
    trouble = Trouble(victim, victim.disks, repair=end)
    thread.start()
    try:
        yield trouble
    finally:
        end()


def _require_files(site: Site, nodes: list[Node]) -> None:
    """Any server reads any file, from its own replica or another."""
    unread = list(site.ledger.files)
    deadline = time.monotonic() + READ_LIMIT_S
    address = nodes[0].volume_address
    while unread := [file for file in unread if not file.allows(send(address, f"/{file.name}").body)]:
        if time.monotonic() > deadline:
            raise Violation("unreadable", f"{unread[0].name} at {address}: {send(address, f'/{unread[0].name}')}")
        time.sleep(1)
