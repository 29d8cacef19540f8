"""Ends the waits of commits for a standby that is down. Such a commit is visible, but a failover would lose it."""

import time
from concurrent.futures import ThreadPoolExecutor

from postgres import Postgres
from process import ScriptError
from s3_client import S3
from servers import say

BUCKET, POLL_S = "standby-waits", 0.2


def verify_not_acknowledged(s3: S3, primary: Postgres, standby: Postgres) -> None:
    if (status := s3.call("PUT", BUCKET)[0]) != 200 or s3.call("PUT", f"{BUCKET}/first", b"data")[0] != 200:
        raise ScriptError(f"cannot store an object in {BUCKET}: {status}")
    standby.stop()
    for action in ("cancel", "terminate"):
        query = f"SELECT pg_{action}_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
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
