"""The pages stage of catalog-scale: whether dead rows and backups make PostgreSQL's work for a gateway grow.

pg_stat_statements counts the pages, from the cache or the disk, that each role's statements read. The gateway has a
role of its own, so the figures include its background work, and exclude the backup's reads.
"""

import itertools
import os
import random
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from measurement import Load, send
from scale_deployment import Deployment
from scale_objects import BODY_BYTES, paths
from scale_results import PageCounts
from store import running

from launcher import Process
from postgres import Postgres
from process import ScriptError
from programs import read_version
from s3_bulk import MAX_CONNECTIONS
from servers import say

ROLE = "gateway"
# With the long grace period, workers keep their default intervals, and no garbage becomes due during a measurement.
LONG_GRACE_S, SHORT_GRACE_S = 6 * 3600, 8
# A gateway polls for garbage every 5 s, and the window covers the idle work that runs every 30 s.
POLL_S, IDLE_WINDOW_S = 5, 30
# A poll also reads the entries that were due in the last 30 s.
QUIET_S = 35
PUTS = 500
# The commits between a backup's suspension and the PUTs that are counted.
COMMITS_WHILE_SUSPENDED = 10_000
LIMIT_S = 3600


class CountedDeployment(Deployment):
    def __init__(self, program: str, database: Postgres) -> None:
        super().__init__("small", program, database.directory.parent)
        self.database, self.grace_s = database, LONG_GRACE_S
        password = database.credentials.partition(":")[2]
        database.sql(f"CREATE ROLE {ROLE} LOGIN PASSWORD '{password}'; CREATE DATABASE {self.name} OWNER {ROLE}")
        self.sql("CREATE EXTENSION pg_stat_statements")
        self._url = database.url(self.name).replace(database.credentials, f"{ROLE}:{password}")

    def server_flags(self) -> list[str]:
        # A scrub or a vacuum of the volumes would only take time.
        flags = [f"--s3-gc-grace={self.grace_s}s", "--scrub-interval=0", "--garbage-threshold=1"]
        return [*flags, f"--catalog-url={self._url}"]

    def pages(self) -> int:
        """How many pages the gateway's statements have read so far."""
        total = "coalesce(sum(shared_blks_hit + shared_blks_read), 0)"
        return int(self.sql(f"SELECT {total} FROM pg_stat_statements WHERE userid = '{ROLE}'::regrole"))

    def pages_per_poll(self) -> float:
        before, began = self.pages(), time.monotonic()
        time.sleep(IDLE_WINDOW_S)
        return (self.pages() - before) * POLL_S / (time.monotonic() - began)

    def pages_per_put(self, targets: Iterator[str], is_done: Callable[[int], bool]) -> float:
        """Sends one PUT at a time, so that each is a commit, until `is_done` with their number."""
        s3, before, count = self.client(), self.pages(), 0
        while not count or not is_done(count):
            if (status := s3.call("PUT", next(targets), bytes(BODY_BYTES))[0]) != 200:
                raise ScriptError(f"a PUT returned {status}")
            count += 1
        return (self.pages() - before) / count


def count_pages(program: str, objects: int, overwrites: int) -> PageCounts:
    directory = Path(os.environ["SCRATCH"], "pages")
    keys = list(paths(range(objects)))
    targets = itertools.cycle(random.sample(keys, len(keys)))
    with Postgres(directory / "postgres", {"shared_preload_libraries": "pg_stat_statements"}) as database:
        deployment = CountedDeployment(program, database)
        with running(deployment):
            # By default a vacuum waits for a fifth of the table, so this one behaves like a far larger one.
            deployment.sql(f"ALTER TABLE {deployment.TABLE} SET (autovacuum_enabled = off)")
            links = list(deployment.client().links("PUT", keys))
            _put(deployment, links, objects)
            deployment.sql(f"VACUUM ANALYZE {deployment.TABLE}")
            poll_before = deployment.pages_per_poll()
            put_before = deployment.pages_per_put(targets, lambda count: count == PUTS)
        deployment.grace_s = SHORT_GRACE_S
        with running(deployment):
            _put(deployment, links, overwrites)
            _await_collection(deployment)
        deployment.grace_s = LONG_GRACE_S
        at_start = deployment.pages()
        with running(deployment):
            time.sleep(QUIET_S)
            start = deployment.pages() - at_start
            poll_after = deployment.pages_per_poll()
            put_after = deployment.pages_per_put(targets, lambda count: count == PUTS)
            say(f"pages of a poll: {poll_before:.0f}, then {poll_after:.0f}")
            say(f"pages of a PUT: {put_before:.0f}, then {put_after:.0f}")
            suspended, resumed = _during_backup(deployment, targets)
        version = database.sql("SHOW server_version").split()[0]
    setup = f"dulse {read_version('dulse', program)}, PostgreSQL {version}, {objects:,} objects"
    rows = [
        (f"An idle gateway's {POLL_S} s, after {overwrites:,} overwrites", poll_before, poll_after),
        (f"A PUT, after {overwrites:,} overwrites", put_before, put_after),
        (f"A PUT, {COMMITS_WHILE_SUSPENDED:,} commits after a full backup was suspended", put_before, suspended),
        ("A PUT, during the rest of that backup", put_before, resumed),
    ]
    return PageCounts(setup, rows, start)


def _put(deployment: CountedDeployment, links: list[str], total: int) -> None:
    began = time.monotonic()
    for done in range(0, total, len(links)):
        batch = links[: total - done]
        stored = send(Load(deployment.s3_address, "PUT", batch, BODY_BYTES, MAX_CONNECTIONS, LIMIT_S))
        if stored != len(batch):
            raise ScriptError(f"only {stored} of {len(batch)} PUTs in {LIMIT_S} s")
        say(f"{done + stored:,} of {total:,} PUTs in {time.monotonic() - began:.0f} s")


def _await_collection(deployment: CountedDeployment) -> None:
    began = time.monotonic()
    due = f"key >= 'x' AND key < 'x{int((time.time() + 2 * SHORT_GRACE_S) * 1000):015}'"
    last_entry = f"SELECT 1 FROM {deployment.TABLE} WHERE {due} ORDER BY key DESC LIMIT 1"
    while deployment.sql(last_entry):
        deployment.require_running()
        if time.monotonic() - began > LIMIT_S:
            raise ScriptError(f"the garbage was not collected in {LIMIT_S} s")
        time.sleep(1)
    say(f"the garbage was collected {time.monotonic() - began:.0f} s later")


def _during_backup(deployment: CountedDeployment, targets: Iterator[str]) -> tuple[float, float]:
    """The pages of a PUT while a first backup is suspended in its export, and from then until it ends."""
    destination = deployment.directory / "backup"
    export = destination / "backup.next" / "catalog.jsonl"
    command = [deployment.program, "backup", "create", str(destination), f"--master={deployment.master}"]
    backup = Process(deployment.directory / "backup.log", command, deployment.environment())
    backup.launch()
    try:
        while not (export.exists() and export.stat().st_size):
            backup.require_running()
            time.sleep(0.001)
        os.kill(backup.pid, signal.SIGSTOP)
        exported_bytes = export.stat().st_size
        deployment.pages_per_put(targets, lambda count: count == COMMITS_WHILE_SUSPENDED)
        suspended = deployment.pages_per_put(targets, lambda count: count == PUTS)
        say(f"pages of a PUT while the backup is suspended: {suspended:.0f}")
        os.kill(backup.pid, signal.SIGCONT)
        resumed = deployment.pages_per_put(targets, lambda _: backup.exit_code is not None)
    finally:
        code = backup.kill9()
    if code:
        raise ScriptError(f"the backup exited with {code}:\n{backup.log_tail(20)}")
    if exported_bytes * 2 > (destination / export.name).stat().st_size:
        raise ScriptError("the backup was suspended too late in its export: raise --objects")
    deployment.run("backup", "verify", str(destination))
    return suspended, resumed
