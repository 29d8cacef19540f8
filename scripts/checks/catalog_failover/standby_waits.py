"""Commits while the standby is down: none is acknowledged, and those that wait for it do not pile up."""

import time
from concurrent.futures import ThreadPoolExecutor

from launcher import wait_until
from postgres import Postgres
from process import ScriptError
from s3_client import S3
from servers import say

BUCKET, POLL_S = "standby-waits", 0.2
# A gateway abandons a commit after 10 s, so it could leave three behind in this time.
OUTAGE_S = 35
WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


def verify_not_acknowledged(s3: S3, primary: Postgres, standby: Postgres) -> None:
    """Ends the waits for the standby. Such a commit is visible, but a failover would lose it."""
    if (status := s3.call("PUT", BUCKET)[0]) != 200 or s3.call("PUT", f"{BUCKET}/first", b"data")[0] != 200:
        raise ScriptError(f"cannot store an object in {BUCKET}: {status}")
    standby.stop()
    for action in ("cancel", "terminate"):
        query = f"SELECT pg_{action}_backend(pid) {WAITING}"
        with ThreadPoolExecutor(1) as pool:
            response, ended = pool.submit(s3.call, "PUT", f"{BUCKET}/{action}", b"data"), 0
            while not response.done():
                ended += len(primary.sql(query).split())
                time.sleep(POLL_S)
        status = response.result()[0]
        if status != 503 or not ended:
            raise ScriptError(f"without a standby, a PUT returned {status} after {ended} calls of pg_{action}_backend")
    standby.start()
    say("standby stopped: PUTs whose wait was cancelled or terminated got 503")


def verify_bounded(gateways: list[S3], primary: Postgres, standby: Postgres) -> None:
    """Each gateway may leave one commit waiting, which keeps its connection."""
    standby.stop()
    deadline = time.monotonic() + OUTAGE_S

    def write(s3: S3) -> None:
        while time.monotonic() < deadline:
            if (status := s3.call("PUT", f"{BUCKET}/{time.monotonic_ns()}", b"data")[0]) != 503:
                raise ScriptError(f"without a standby, a PUT returned {status}")
            time.sleep(POLL_S)

    with ThreadPoolExecutor(len(gateways)) as pool:
        list(pool.map(write, gateways))
    waiting = int(primary.sql(f"SELECT count(*) {WAITING}"))
    if not 0 < waiting <= len(gateways):
        raise ScriptError(f"{len(gateways)} gateways have left {waiting} commits waiting for the standby")
    standby.start()
    wait_until("every gateway writes", lambda: all(s3.call("PUT", f"{BUCKET}/last")[0] == 200 for s3 in gateways))
    say(f"standby stopped for {OUTAGE_S} s: commits that waited for it: {waiting}")
