"""The stage of catalog-scale in which a master returns after it has missed many uploads."""

import random
import time
from pathlib import Path

from scale_objects import put_random_keys, require_objects
from scale_results import Table, verdict
from scale_stores import WAIT_LIMIT_S, CatalogDownloads, LoadedStore, catalog_bytes, metric

from servers import say

LAST_INDEX = "dulse_raft_last_index"


def measure_catch_up(store: LoadedStore, puts: int) -> Table:
    with store.running() as servers:
        leader, absent = store.leader(), store.follower()
        # Otherwise the others would replace its replicas meanwhile.
        leader.admin("cluster", "maintenance", absent.ip, "--for=1h")
        absent.stop()
        began = time.monotonic()
        missed = put_random_keys([server.s3 for server in servers if server is not absent], puts)
        say(f"{puts:,} PUTs took {time.monotonic() - began:.0f} s")

        downloads, last_index = CatalogDownloads(absent), metric(leader, LAST_INDEX)
        began, bytes_before = time.monotonic(), _loopback_bytes()
        absent.launch()
        absent.wait_until("it has the whole log", lambda: metric(absent, LAST_INDEX) >= last_index, WAIT_LIMIT_S)
        store.wait_until_healthy()
        seconds, traffic = time.monotonic() - began, _loopback_bytes() - bytes_before
        leader.admin("cluster", "maintenance", absent.ip, "--for=0s")

        # Only the leader's catalog serves reads.
        leader.admin("cluster", "masters", "transfer", f"--to={absent.master}")
        absent.wait_until("it leads", lambda: store.leader() is absent)
        store.rows.verify(absent.s3)
        require_objects(absent.s3, random.sample(missed, min(len(missed), 200)))
        has_downloaded, size_bytes = downloads.have_begun(), catalog_bytes(absent)
    rows = [
        ["Downloads the catalog", "yes" if has_downloaded else "no", verdict("no", not has_downloaded)],
        ["Time until the cluster is healthy, s", f"{seconds:.1f}", ""],
        ["All traffic meanwhile, MB", f"{traffic / 1e6:,.1f}", ""],
        ["The same, in bytes for each missed PUT", f"{traffic / puts:,.0f}", ""],
        ["The same, over the size of the catalog", f"{traffic / size_bytes:.3f}", ""],
    ]
    title = f"A master with {store.rows.count:,} objects returns after {puts:,} PUTs"
    return Table(title, ["Measure", "Result", "Target"], rows)


def _loopback_bytes() -> int:
    """All traffic of this network namespace, which bounds what one master receives."""
    return int(Path("/proc/net/dev").read_text().partition(" lo:")[2].split()[0])
