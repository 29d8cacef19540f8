"""The workloads of `peers`: which systems each one deploys, and which requests they get."""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from beside_large import compare_fetches, compare_submits
from clients import FidClient, LoneClient, ReconnectingClient, S3Client, SubmitClient
from cold_ranges import RANGE_BYTES, ColdRanges
from cold_reads import read_cold
from counted_uploads import TLS_CASE, CountedUploads
from encrypted_stores import ENCRYPTED_STORES, EncryptedClient
from idle import watching_idle_servers
from idle_replicas import compare_idle_replicas
from large_object import Location, put_in_parts, put_needle, put_whole
from metadata_requests import DELETE_CASE, HEAD_CASE, LIST_CASE, VERSIONS_CASE, Keys, delete_versions
from part_reads import FEW_PARTS, POSITIONS, PartReads, parts_case
from real_files import compare_real_files
from results import KIB, MIB, PHOTO_BYTES, Case
from schedule import Schedule
from scrub_reads import SCRUB_CASE, Scrubs
from slow_syncs import SLOW_CASES, compare_slow_syncs
from standalone_gateways import compare_gateways
from store import Store
from systems import STORES
from tls_stores import TLS_STORES
from website_pages import compare_pages

S3_STORES = {name: kind for name, kind in STORES.items() if name != "garage-sync"}
FID_STORES = {name: STORES[name] for name in ("dulse", "before", "seaweedfs")}
DULSE_STORES = {name: STORES[name] for name in ("dulse", "before")}


@dataclass(frozen=True)
class Selection:
    schedule: Schedule
    servers: Sequence[int]
    sizes: Sequence[int]
    idle_seconds: float
    replicas: int


def _s3(selection: Selection, workload: str) -> None:
    schedule, sizes = selection.schedule, selection.sizes
    for servers in selection.servers:
        puts = [Case(workload, servers, "PUT", size) for size in sizes]
        with schedule.deployed(STORES, [case for put in puts for case in schedule.cases(put)]) as stores:
            at_start = [store.cpu_seconds() for store in stores]
            for put in puts:
                limit = schedule.round_limit_bytes(len(stores) * min(servers, 2))
                schedule.compare([S3Client(store, put.size_bytes, limit) for store in stores], put)
            for store, start in zip(stores, at_start, strict=True):
                if not store.has_exited():
                    info = schedule.results.systems[store.name]
                    info.counted_cpu_seconds += store.counted_cpu_seconds
                    info.background_cpu_seconds += store.cpu_seconds() - start - store.counted_cpu_seconds


def _submit(client: type[SubmitClient], selection: Selection, workload: str) -> None:
    schedule = selection.schedule
    for servers in selection.servers:
        sizes = [size for size in selection.sizes if size < MIB or size == PHOTO_BYTES]
        if not (puts := [Case(workload, servers, "PUT", size) for size in sizes]):
            return
        with schedule.deployed(FID_STORES, [case for put in puts for case in schedule.cases(put)]) as stores:
            limit = schedule.round_limit_bytes(len(stores) * min(servers, 2))
            for put in puts:
                schedule.compare([client(store, put.size_bytes, limit) for store in stores], put)


def _fid(size_bytes: int, selection: Selection, workload: str) -> None:
    schedule, put = selection.schedule, Case(workload, 1, "PUT", size_bytes)
    with schedule.deployed(FID_STORES, schedule.cases(put)) as stores:
        limit = schedule.round_limit_bytes(len(stores))
        schedule.compare([FidClient(store, size_bytes, limit) for store in stores], put)


def _single(selection: Selection, workload: str) -> None:
    schedule, put = selection.schedule, Case(workload, 1, "PUT", 16 * MIB)
    with schedule.deployed(S3_STORES, schedule.cases(put)) as stores:
        limit = schedule.round_limit_bytes(len(stores))
        schedule.compare([S3Client(store, put.size_bytes, limit, connections=1) for store in stores], put)


def _sse(selection: Selection, workload: str) -> None:
    schedule, put = selection.schedule, Case(workload, 1, "PUT", 16 * MIB)
    with schedule.deployed(ENCRYPTED_STORES, schedule.cases(put)) as stores:
        limit = schedule.round_limit_bytes(len(stores))
        schedule.compare([EncryptedClient(store, put.size_bytes, limit) for store in stores], put)


def _ranges(upload: Callable[[Store, bytes], Location], selection: Selection, workload: str) -> None:
    schedule, case = selection.schedule, Case(workload, 1, "GET", RANGE_BYTES)
    if "GET" in schedule.operations:
        with schedule.deployed(S3_STORES if case.is_s3 else FID_STORES, [case]) as stores:
            schedule.take_turns({store: ColdRanges(store, upload).run for store in stores}, case)


def _cold(selection: Selection, workload: str) -> None:
    schedule, case = selection.schedule, Case(workload, 1, "GET", 16 * MIB)
    if case.size_bytes in selection.sizes and "GET" in schedule.operations:
        with schedule.deployed(S3_STORES, [case]) as stores:
            limit = schedule.round_limit_bytes(len(stores))
            clients = [S3Client(store, case.size_bytes, limit) for store in stores]
            schedule.take_turns({client.store: partial(read_cold, client) for client in clients}, case)


def _lone(selection: Selection, workload: str) -> None:
    schedule, put = selection.schedule, Case(workload, 3, "PUT", KIB)
    with schedule.deployed(S3_STORES, schedule.cases(put)) as stores:
        limit = schedule.round_limit_bytes(len(stores) * 2)
        schedule.compare([LoneClient(store, put.size_bytes, limit) for store in stores], put)


def _only(operation: str, compare: Callable[[Schedule], None], selection: Selection, _workload: str) -> None:
    if operation in selection.schedule.operations:
        compare(selection.schedule)


def _tls(selection: Selection, _workload: str) -> None:
    schedule = selection.schedule
    if "PUT" in schedule.operations:
        with schedule.deployed(TLS_STORES, [TLS_CASE]) as stores:
            limit = schedule.round_limit_bytes(len(stores) * 2)
            schedule.take_turns({store: CountedUploads(store, limit).put for store in stores}, TLS_CASE)


def _files(selection: Selection, _workload: str) -> None:
    compare_real_files(selection.schedule, FID_STORES)


def _keys(selection: Selection, _workload: str) -> None:
    schedule = selection.schedule
    with schedule.deployed(S3_STORES, [LIST_CASE, HEAD_CASE, DELETE_CASE]) as stores:
        buckets = [Keys(store, schedule.results.seconds) for store in stores]
        for case, run in ((LIST_CASE, Keys.list_pages), (HEAD_CASE, Keys.head), (DELETE_CASE, Keys.delete)):
            schedule.take_turns({keys.store: partial(run, keys) for keys in buckets}, case)


def _versions(selection: Selection, _workload: str) -> None:
    with selection.schedule.deployed(DULSE_STORES, [VERSIONS_CASE]) as stores:
        selection.schedule.take_turns({store: partial(delete_versions, store) for store in stores}, VERSIONS_CASE)


def _parts(selection: Selection, _workload: str) -> None:
    schedule = selection.schedule
    counts = sorted({FEW_PARTS, schedule.results.parts})
    cases = {(position, parts): parts_case(position, parts) for position in POSITIONS for parts in counts}
    if "GET" in schedule.operations:
        with schedule.deployed(DULSE_STORES, list(cases.values())) as stores:
            objects = [PartReads(store, parts) for store in stores for parts in counts]
            schedule.alternate(
                {
                    (each.store, cases[position, each.parts]): partial(each.run, position)
                    for each in objects
                    for position in POSITIONS
                }
            )


def _scrub(selection: Selection, _workload: str) -> None:
    with selection.schedule.deployed(DULSE_STORES, [SCRUB_CASE]) as stores:
        selection.schedule.take_turns({store: Scrubs(store).run for store in stores}, SCRUB_CASE)


def _idle_replicas(selection: Selection, _workload: str) -> None:
    compare_idle_replicas(selection.schedule, selection.replicas, selection.idle_seconds)


def run_workloads(selection: Selection, names: Sequence[str]) -> None:
    with contextlib.ExitStack() as stack:
        if IDLE in names:
            stack.enter_context(watching_idle_servers(selection.schedule, S3_STORES, selection.idle_seconds))
        for name in names:
            if name != IDLE:
                WORKLOADS[name](selection, name)


WORKLOADS: dict[str, Callable[[Selection, str], None]] = {
    "submit": partial(_submit, SubmitClient),
    "submit-reconnect": partial(_submit, ReconnectingClient),
    "s3": _s3,
    "single": _single,
    "sse": _sse,
    "cold": _cold,
    "range": partial(_ranges, put_whole),
    "range-multipart": partial(_ranges, put_in_parts),
    "fid": partial(_fid, KIB),
    "fid-large": partial(_fid, 64 * MIB),
    "fid-range": partial(_ranges, put_needle),
    "lone": _lone,
    **{case.workload: partial(_only, "PUT", partial(compare_slow_syncs, case=case)) for case in SLOW_CASES},
    "tls": _tls,
    "website": partial(_only, "GET", compare_pages),
    "gateways": partial(_only, "GET", compare_gateways),
    "files": _files,
    "beside-large": partial(_only, "GET", partial(compare_fetches, kinds=DULSE_STORES)),
    "hard-disk": partial(_only, "PUT", partial(compare_submits, kinds=DULSE_STORES)),
    "keys": _keys,
    "versions": _versions,
    "parts": _parts,
    "scrub": _scrub,
    "idle-replicas": _idle_replicas,
}
# The workload that runs beside all the others.
IDLE = "idle"
