"""One migration under load: the command is killed and run again until the catalog has moved."""

import time
from typing import Any, NamedTuple

import row_digest
from migrate_command import LINES, MigrateCommand
from reader import Reader
from throttle import Throttle

import s3_bulk
from filled_stores import Store
from launcher import wait_until
from process import ScriptError
from s3_load import Load
from s3_sample import call
from servers import say

BEFORE_PAUSE = ("copy", "verify", "catch-up")
AFTER_RETIREMENT = ("retire", "activate")
KILLS = (*BEFORE_PAUSE, "pause", *AFTER_RETIREMENT, "never")
# These steps print a line each second, so in a small store they get a rate limit. A row has about 300 bytes.
THROTTLED_STEPS = ("copy", "verify")
MAX_THROTTLED_OBJECTS = 500_000
BYTES_PER_OBJECT_PER_S = 100
MIN_BYTES_PER_S = 80_000
# Before the first run and after each, so that every run has changes to catch up with.
WRITES_BETWEEN_RUNS = 20


class Outcome(NamedTuple):
    killed_at: list[str]
    seconds: float
    writes: int
    failed_writes: int
    failed_reads: int
    longest_write_s: float
    longest_gap_s: float
    peak_resident_bytes: int


class Migration:
    """One move of the catalog, under writes and reads."""

    def __init__(self, store: Store, objects: int, destination: str, bucket: str) -> None:
        self.store, self.objects, self.destination = store, objects, destination
        self.url = store.postgres.url()
        self.load, self.reader = Load(store.clients, bucket), Reader(store.clients, objects)
        self._runs: list[MigrateCommand] = []
        self._killed_at: list[str] = []

    def run(self, kills: list[str]) -> Outcome:
        """Takes from the front of `kills` the steps that one migration has room for."""
        with self.load:
            self.load.wait_for_writes(WRITES_BETWEEN_RUNS)
            began = time.monotonic()
            with self.reader:
                result = self._move(kills)
            seconds = time.monotonic() - began
            self._await_writes()
        self._verify(result)
        load = self.load
        return Outcome(
            killed_at=self._killed_at,
            seconds=seconds,
            writes=len(load.writes),
            failed_writes=len(load.failed_writes),
            failed_reads=len(self.reader.refusals) + len(load.failures) - len(load.failed_writes),
            longest_write_s=max(end - start for start, end in load.writes + load.failed_writes),
            longest_gap_s=load.longest_gap_s(),
            peak_resident_bytes=max(command.peak_resident_bytes for command in self._runs),
        )

    def _move(self, kills: list[str]) -> row_digest.RowDigest | None:
        """What the command has printed, unless it was killed once the switch was certain."""
        while kills and (step := kills.pop(0)) != "never":
            self._run_command(step)
            self._killed_at.append(step)
            if self._recover(step):
                # An operator cannot tell how far it came, and runs it again.
                self._run_command(None)
                return None
        command = self._run_command(None)
        if command.steps[-3:] != ["pause", *AFTER_RETIREMENT]:
            raise ScriptError(f"the command's last steps were {command.steps[-3:]}")
        return command.result()

    def _run_command(self, kill_at: str | None) -> MigrateCommand:
        port, began = self.store.postgres.port, time.monotonic()
        with Throttle(port, max(MIN_BYTES_PER_S, self.objects * BYTES_PER_OBJECT_PER_S)) as throttle:
            url = self.url
            if kill_at in THROTTLED_STEPS and self.objects <= MAX_THROTTLED_OBJECTS:
                url = url.replace(f":{port}/", f":{throttle.port}/")
            command = MigrateCommand(self.store.server, self.destination, url)
            command.run(kill_at)
        last_line = command.log_tail(1).strip()
        say(f"  {'killed' if kill_at else 'ended'} after {time.monotonic() - began:.1f} s: {last_line}")
        self._check_progress(command)
        self._runs.append(command)
        return command

    def _check_progress(self, command: MigrateCommand) -> None:
        steps = list(dict.fromkeys(command.steps))
        if steps != [step for step in LINES if step in steps]:
            raise ScriptError(f"the command's steps are out of order: {steps}")
        if self._killed_at[-1:] == ["copy"]:
            copied = self._runs[-1].progress[-1].rows
            if steps[:1] != ["resume"] or command.progress[0].rows < copied:
                raise ScriptError(f"killed after {copied} rows, but the next run began with {command.progress[:1]}")

    def _recover(self, step: str) -> bool:
        """Waits until writes go on without the command. Returns whether the catalog has moved."""
        killed = time.monotonic()
        if step in BEFORE_PAUSE:
            status = self._status()
            if status["migratingTo"] != self.destination or status["isPaused"]:
                raise ScriptError(f"after a kill at the step {step}, the status is {status}")
            if self.reader.refusals:
                raise ScriptError(f"a GET got 503 before writes were paused: {self.reader.refusals[0]!r}")
        self._await_writes()
        say(f"  every gateway has written {time.monotonic() - killed:.1f} s later")
        wait_until("the status shows no pause", lambda: not self._status()["isPaused"])
        status = self._status()
        has_moved: bool = status["current"] == self.destination
        # From a pause, gateways may go either way.
        if step != "pause" and has_moved != (step in AFTER_RETIREMENT):
            raise ScriptError(f"once writes went on after a kill at the step {step}, the status was {status}")
        return has_moved

    def _await_writes(self) -> None:
        self.load.wait_for_writes(WRITES_BETWEEN_RUNS)
        for s3 in self.store.clients:
            call(s3, "PUT", f"{self.load.bucket}/probe", "probe")
            call(s3, "DELETE", f"{self.load.bucket}/probe")

    def _status(self) -> Any:
        return self.store.admin.rows("s3", "catalog", "status", f"--catalog-url={self.url}")[0]

    def _verify(self, printed: row_digest.RowDigest | None) -> None:
        status = self._status()
        if status["current"] != self.destination or status["migratingTo"]:
            raise ScriptError(f"after the migration to {self.destination}, the status is {status}")
        self.load.verify()
        listed = s3_bulk.listing(self.store.server.s3, self.load.bucket).objects
        if (usage := self.store.usage()[self.load.bucket])["objects"] != listed:
            raise ScriptError(f"{listed} objects are listed, but the usage is {usage}")
        # No command reads a retired embedded catalog.
        if printed and self.destination == "embedded":
            retired = row_digest.of_retired_database(self.store.postgres)
            if printed != retired:
                raise ScriptError(f"the command printed {printed}, but the retired database has {retired}")
