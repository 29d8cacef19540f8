"""Lone PUTs on three servers, each of which has its own disk with slow flushes."""

from functools import partial

from clients import LoneClient
from results import KIB, Case
from schedule import Schedule
from store import Store
from systems import DulseStore, Minio

from loop_disks import LATENCY_MS, slow_disk

SLOW_SYNC_CASE = Case("slow-sync", 3, "PUT", KIB)
SLOW_JOURNAL_CASE = Case("slow-journal", 3, "PUT", KIB)
DISK_BYTES = 16 << 30


class SlowClient(LoneClient):
    REQUESTS = {"PUT": 10}


def compare_slow_syncs(schedule: Schedule, case: Case) -> None:
    def mount_disks(store: Store) -> None:
        for number in range(store.servers):
            disk = slow_disk(store.directory / str(number), DISK_BYTES, has_journal=case == SLOW_JOURNAL_CASE)
            store.mounts.enter_context(disk).set_delays(flush_ms=LATENCY_MS)

    kinds: dict[str, type[Store]] = {"dulse": DulseStore, "before": DulseStore, "minio": Minio}
    with schedule.deployed(kinds, [case], mount_disks=mount_disks) as stores:
        clients = [SlowClient(store, case.size_bytes, DISK_BYTES) for store in stores]
        schedule.take_turns({client.store: partial(client.run, "PUT") for client in clients}, case)
