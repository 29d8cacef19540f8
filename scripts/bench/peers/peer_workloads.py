"""The workloads of `peers`: which systems each one deploys, and which requests they get."""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from clients import FidClient, LoneClient, OneGatewayClient, S3Client, SubmitClient
from cold_ranges import RANGE_BYTES, ColdRanges
from counted_uploads import SIGNED_CASE, TLS_CASE, CountedUploads
from encrypted_stores import ENCRYPTED_STORES, EncryptedClient
from first_reads import read_cold, read_fresh
from gateway_scaling import BatchCounter, Gateways, slow_database
from idle import counting_idle_writes, measure_idle_cpu
from large_object import Location, put_in_parts, put_needle, put_whole
from limited_links import LINK_PUT, LINK_SUBMIT, LINKED_STORES, LoneUploads, linked_network
from metadata_copy import COPIED_BYTES, MetadataCopy
from results import DATABASE_GATEWAYS, DULSE_BUILDS, KIB, MIB, Case, Round
from schedule import Schedule
from slow_syncs import SYNCS_CASE, SlowSyncClient, SlowSyncDulse
from store import Store
from systems import STORES
from tls_stores import TLS_STORES
from uploads import MEMORY_CASE, measure_uploads

S3_STORES = {name: kind for name, kind in STORES.items() if name not in ("first-release", "garage-sync")}
OWN_STORES = {name: STORES[name] for name in ("dulse", "before")}
FID_STORES = {name: STORES[name] for name in (*DULSE_BUILDS, "seaweedfs")}


@dataclass(frozen=True)
class Selection:
    schedule: Schedule
    servers: Sequence[int]
    sizes: Sequence[int]
    idle_seconds: float


def _s3(selection: Selection, workload: str) -> None:
    schedule, sizes = selection.schedule, selection.sizes
    kinds = S3_STORES | {"garage-sync": STORES["garage-sync"]}
    for servers in selection.servers:
        puts = [Case(workload, servers, "PUT", size) for size in sizes]
        with schedule.deployed(kinds, [case for put in puts for case in schedule.cases(put)]) as stores:
            at_start = [store.cpu_seconds() for store in stores]
            for put in puts:
                limit = schedule.round_limit_bytes(len(stores) * min(servers, 2))
                schedule.compare([S3Client(store, put.size_bytes, limit) for store in stores], put)
            for store, start in zip(stores, at_start, strict=True):
                if not store.has_exited():
                    info = schedule.results.systems[store.name]
                    info.counted_cpu_seconds += store.counted_cpu_seconds
                    info.background_cpu_seconds += store.cpu_seconds() - start - store.counted_cpu_seconds


def _one_gateway(selection: Selection, workload: str) -> None:
    schedule, puts = selection.schedule, [Case(workload, 3, "PUT", size) for size in selection.sizes]
    with schedule.deployed(OWN_STORES, [case for put in puts for case in schedule.cases(put)]) as stores:
        for put in puts:
            limit = schedule.round_limit_bytes(len(stores) * 2)
            schedule.compare([OneGatewayClient(store, put.size_bytes, limit) for store in stores], put)


def _submit(selection: Selection, workload: str) -> None:
    schedule = selection.schedule
    for servers in selection.servers:
        if not (puts := [Case(workload, servers, "PUT", size) for size in selection.sizes if size < MIB]):
            return
        kinds = {name: kind for name, kind in FID_STORES.items() if name != "first-release"}
        with schedule.deployed(kinds, [case for put in puts for case in schedule.cases(put)]) as stores:
            limit = schedule.round_limit_bytes(len(stores) * min(servers, 2))
            for put in puts:
                schedule.compare([SubmitClient(store, put.size_bytes, limit) for store in stores], put)


def _database(selection: Selection, workload: str) -> None:
    schedule, cases = selection.schedule, [Case(workload, count, "PUT", KIB) for count in (1, DATABASE_GATEWAYS)]
    if "PUT" in schedule.operations:
        with slow_database(), schedule.deployed(dict.fromkeys(OWN_STORES, Gateways), cases) as stores:
            for case in cases:
                schedule.take_turns({store: BatchCounter(store, case.servers).put for store in stores}, case)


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


def _metadata(selection: Selection, workload: str) -> None:
    schedule, case = selection.schedule, Case(workload, 1, "PUT", COPIED_BYTES)
    if "PUT" in schedule.operations:
        with schedule.deployed(S3_STORES, [case]) as stores:
            schedule.take_turns({store: MetadataCopy(store).run for store in stores}, case)


def _first_reads(
    read: Callable[[S3Client, float], Round], sizes: Sequence[int], selection: Selection, workload: str
) -> None:
    schedule = selection.schedule
    cases = [Case(workload, 1, "GET", size) for size in sizes if size in selection.sizes]
    if cases and "GET" in schedule.operations:
        with schedule.deployed(S3_STORES, cases) as stores:
            limit = schedule.round_limit_bytes(len(stores) * len(cases))
            for case in cases:
                clients = [S3Client(store, case.size_bytes, limit) for store in stores]
                schedule.take_turns({client.store: partial(read, client) for client in clients}, case)


def _memory(selection: Selection, _workload: str) -> None:
    for name in ("dulse", "before"):
        with selection.schedule.deployed({name: STORES[name]}, [MEMORY_CASE]) as stores:
            for store in stores:
                selection.schedule.run_once(store, MEMORY_CASE, partial(measure_uploads, store))


def _link(selection: Selection, _workload: str) -> None:
    schedule = selection.schedule
    if "PUT" not in schedule.operations:
        return
    for case, names in ((LINK_PUT, LINKED_STORES), (LINK_SUBMIT, OWN_STORES)):
        with (
            linked_network() as network,
            schedule.deployed({name: LINKED_STORES[name] for name in names}, [case]) as stores,
        ):
            schedule.take_turns({store: LoneUploads(store, network, case).run for store in stores}, case)


def _syncs(selection: Selection, _workload: str) -> None:
    schedule = selection.schedule
    if "PUT" in schedule.operations:
        with schedule.deployed(dict.fromkeys(OWN_STORES, SlowSyncDulse), [SYNCS_CASE]) as stores:
            limit = schedule.round_limit_bytes(len(stores) * 2)
            schedule.take_turns(
                {store: SlowSyncClient(store, SYNCS_CASE.size_bytes, limit).put for store in stores}, SYNCS_CASE
            )


def _lone(selection: Selection, workload: str) -> None:
    schedule, put = selection.schedule, Case(workload, 3, "PUT", KIB)
    with schedule.deployed(S3_STORES, schedule.cases(put)) as stores:
        limit = schedule.round_limit_bytes(len(stores) * 2)
        schedule.compare([LoneClient(store, put.size_bytes, limit) for store in stores], put)


def _tls(selection: Selection, _workload: str) -> None:
    schedule = selection.schedule
    if "PUT" in schedule.operations:
        with schedule.deployed(TLS_STORES, [TLS_CASE]) as stores:
            limit = schedule.round_limit_bytes(len(stores) * 2)
            schedule.take_turns({store: CountedUploads(store, limit).put for store in stores}, TLS_CASE)


def _signed(selection: Selection, _workload: str) -> None:
    schedule = selection.schedule
    if "PUT" in schedule.operations:
        with schedule.deployed(OWN_STORES | {"minio": STORES["minio"]}, [SIGNED_CASE]) as stores:
            # Two replicas, of signed and of unsigned uploads.
            limit = schedule.round_limit_bytes(len(stores) * 4)
            schedule.take_turns({store: CountedUploads(store, limit).put_signed for store in stores}, SIGNED_CASE)


def _idle(selection: Selection, _workload: str) -> None:
    measure_idle_cpu(selection.schedule, S3_STORES, selection.idle_seconds)


def run_workloads(selection: Selection, names: Sequence[str]) -> None:
    with contextlib.ExitStack() as stack:
        if "idle" in names:
            stack.enter_context(counting_idle_writes(selection.schedule, S3_STORES, selection.idle_seconds))
        for name in names:
            WORKLOADS[name](selection, name)


WORKLOADS: dict[str, Callable[[Selection, str], None]] = {
    "submit": _submit,
    "s3": _s3,
    "one-gateway": _one_gateway,
    "database": _database,
    "single": _single,
    "sse": _sse,
    "cold": partial(_first_reads, read_cold, [16 * MIB]),
    "fresh": partial(_first_reads, read_fresh, [MIB, 16 * MIB]),
    "range": partial(_ranges, put_whole),
    "range-multipart": partial(_ranges, put_in_parts),
    "metadata": _metadata,
    "fid": partial(_fid, KIB),
    "fid-large": partial(_fid, 64 * MIB),
    "fid-range": partial(_ranges, put_needle),
    "memory": _memory,
    "link": _link,
    "syncs": _syncs,
    "lone": _lone,
    "tls": _tls,
    "signed": _signed,
    "idle": _idle,
}
