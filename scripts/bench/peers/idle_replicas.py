"""The CPU of an idle server with twelve disks and many replicas, beside that of one whose disks are empty."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from idle import IdleDulse, watch
from results import Case
from schedule import Schedule
from store import Store

from loop_disks import plain_disk
from process import ScriptError
from servers import get_json, request

IDLE_REPLICAS = Case("idle-replicas", 1, "", 0)
IDLE_EMPTY = Case("idle-empty", 1, "", 0)
DISK_BYTES = 64 << 30
COLLECTION, REPLICAS_PER_VOLUME = "idle", 2
# Few enough that a request ends within its timeout on a busy machine.
VOLUMES_PER_REQUEST = 200
# A volume's replication connection stays open for a minute after its last write, and its paths are checked each minute.
SETTLE_S, CPU_WINDOW_S = 75, 60


class TwelveDiskDulse(IdleDulse):
    DISKS = 12
    # By default, a disk has only as many slots as full volumes fit on it.
    FLAGS = ("--max-volumes=10000",)


def compare_idle_replicas(schedule: Schedule, replicas: int, idle_seconds: float) -> None:
    """All servers share one window."""
    kinds = {"dulse": TwelveDiskDulse, "before": TwelveDiskDulse}
    with contextlib.ExitStack() as stack:
        stores = {
            case: stack.enter_context(schedule.deployed(kinds, [case], f"{case.workload}-", _mount_disks))
            for case in (IDLE_REPLICAS, IDLE_EMPTY)
        }
        for store in stores[IDLE_REPLICAS]:
            _create_replicas(store, replicas)
        settle_s, window_s = min(SETTLE_S, idle_seconds), min(CPU_WINDOW_S, idle_seconds)
        cancelled = threading.Event()
        threads = stack.enter_context(ThreadPoolExecutor(len(stores)))
        stack.callback(cancelled.set)
        windows = [threads.submit(watch, each, case, settle_s, window_s, cancelled) for case, each in stores.items()]
        for window in windows:
            schedule.results.figures.extend(window.result())
        for store in stores[IDLE_REPLICAS]:
            _require_replicas(store, replicas)
            with schedule.profiler(store, IDLE_REPLICAS):
                cancelled.wait(window_s if schedule.profile_directory else 0)


def _mount_disks(store: Store) -> None:
    for number in range(TwelveDiskDulse.DISKS):
        store.mounts.enter_context(plain_disk(store.directory / str(number), DISK_BYTES))


def _create_replicas(store: Store, replicas: int) -> None:
    """Each volume gets one file."""
    volumes = replicas // REPLICAS_PER_VOLUME
    for first in range(0, volumes, VOLUMES_PER_REQUEST):
        get_json(store.master, f"/vol/grow?collection={COLLECTION}&count={min(VOLUMES_PER_REQUEST, volumes - first)}")
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(partial(_store_file, store), set(_replica_ids(store))))
    store.wait("the cluster is healthy", lambda: get_json(store.master, "/cluster/health")["verdict"] == "healthy")


def _store_file(store: Store, volume: int) -> None:
    status, _, body = request(store.volume, "PUT", f"/{volume},0101020304", b"idle")
    if status != 201:
        raise ScriptError(f"{store.name}: an upload to volume {volume} returned {status}: {body[:200]!r}")


def _replica_ids(store: Store) -> list[int]:
    return [int(path.stem.rpartition("_")[2]) for path in store.directory.glob(f"*/{COLLECTION}_*.dat")]


def _require_replicas(store: Store, replicas: int) -> None:
    found, verdict = len(_replica_ids(store)), get_json(store.master, "/cluster/health")["verdict"]
    if found != replicas or verdict != "healthy":
        raise ScriptError(f"{store.name} has {found} of {replicas} replicas, and is {verdict}")
