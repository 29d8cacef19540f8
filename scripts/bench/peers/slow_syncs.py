"""Lone PUTs on three servers, each of which has its own disk with slow flushes."""

from collections.abc import Mapping, Sequence
from functools import partial

from clients import LoneClient
from results import KIB, Case
from schedule import Schedule
from store import Store
from systems import DulseStore, Minio

from loop_disks import LATENCY_MS, slow_disk

SLOW_CASES = [Case(name, 3, "PUT", KIB) for name in ("slow-sync", "slow-journal", "seeks", "seeks-master-dir")]
DISK_BYTES = 16 << 30


class SlowClient(LoneClient):
    REQUESTS = {"PUT": 10}


class MasterDirStore(DulseStore):
    def spawn_role(self, role: str, addresses: Sequence[str], flags: list[str], env: Mapping[str, str] = {}) -> None:
        master_dir = self.directory / f"master-{len(self.processes)}"
        super().spawn_role(role, addresses, [*flags, f"--master-dir={master_dir}"], env)


def compare_slow_syncs(schedule: Schedule, case: Case) -> None:
    def mount_disks(store: Store) -> None:
        for number in range(store.servers):
            mount = slow_disk(store.directory / str(number), DISK_BYTES, has_journal=case.workload != "slow-sync")
            disk = store.mounts.enter_context(mount)
            disk.set_delays(flush_ms=LATENCY_MS)
            if case.workload.startswith("seeks"):
                disk.simulate_hard_disk()

    kinds: dict[str, type[Store]] = {"dulse": DulseStore, "before": DulseStore, "minio": Minio}
    if case.workload == "seeks-master-dir":
        kinds = {"dulse": MasterDirStore, "before": MasterDirStore}
    with schedule.deployed(kinds, [case], mount_disks=mount_disks) as stores:
        clients = [SlowClient(store, case.size_bytes, DISK_BYTES) for store in stores]
        schedule.take_turns({client.store: partial(client.run, "PUT") for client in clients}, case)
