"""Races of conditional PUTs, each for its own key and with one contender on each gateway."""

import collections
import hashlib
import itertools
import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Self

from background import Background
from launcher import wait_until
from process import ScriptError
from s3_bulk import version_pages
from s3_client import S3
from s3_sample import call, elements, set_versioning
from servers import say

CONCURRENT_RACES = 16
PAUSE_AFTER_FAILURE_S = 0.2
PLAIN, VERSIONED = "races", "versioned-races"
WON, PRECONDITION_FAILED, CONFLICT, UNKNOWN = 200, 412, 409, 503


@dataclass(frozen=True)
class Race:
    """`initial` is the object that If-Match names, or None for If-None-Match. `statuses` is by request body."""

    path: str
    initial: bytes | None
    statuses: dict[bytes, int]

    def bodies(self, status: int) -> list[bytes]:
        return [body for body, found in self.statuses.items() if found == status]

    def violation(self, stored: bytes | None, versions: int | None) -> str | None:
        """What is wrong, given the object's final content and, in the versioned bucket, its number of versions."""
        winners = self.bodies(WON)
        if not set(self.statuses.values()) <= {WON, PRECONDITION_FAILED, CONFLICT, UNKNOWN}:
            return "unexpected status"
        if len(winners) > 1:
            return "several winners"
        allowed = {*winners} if winners else {self.initial, *self.bodies(UNKNOWN)}
        if stored not in allowed:
            return f"the object contains {stored!r}"
        if stored == self.initial and self.bodies(PRECONDITION_FAILED):
            return "a precondition failed although nobody won"
        # An unacknowledged second winner is visible only as a version.
        if versions is not None and versions != (self.initial is not None) + (stored != self.initial):
            return f"the object has {versions} versions"
        return None


class Races(Background):
    """Runs races while the context is open. No contender is retried."""

    def __init__(self, gateways: list[S3]) -> None:
        super().__init__(0, *(partial(self._run, runner, itertools.count()) for runner in range(CONCURRENT_RACES)))
        self.gateways = gateways
        self.finished: list[Race] = []
        self.won = 0
        self._lock = threading.Lock()
        self._contenders = ThreadPoolExecutor(CONCURRENT_RACES * len(gateways))

    def __enter__(self) -> Self:
        for bucket in (PLAIN, VERSIONED):
            call(self.gateways[0], "PUT", bucket)
        set_versioning(self.gateways[0], VERSIONED)
        return super().__enter__()

    def wait_for_winners(self, count: int) -> None:
        """Waits until `count` more races have an acknowledged winner."""
        goal = self.won + count
        while self.won < goal:
            self._wait_for_winner()

    def verify(self) -> None:
        """After the races: reads every object, and prints the counts."""
        listed = (
            version for page in version_pages(self.gateways[0], VERSIONED) for version in elements(page, "Version")
        )
        versions = collections.Counter(f"{VERSIONED}/{elements(version, 'Key')[0]}" for version in listed)
        with ThreadPoolExecutor(CONCURRENT_RACES) as pool:
            contents = list(pool.map(self._read, self.finished))
        violations, unacknowledged = [], 0
        for race, stored in zip(self.finished, contents, strict=True):
            if violation := race.violation(stored, versions[race.path] if race.path.startswith(VERSIONED) else None):
                violations.append(f"{violation}: {race}")
            unacknowledged += stored in race.bodies(UNKNOWN)
        if violations:
            raise ScriptError(f"{len(violations)} races are violations:\n" + "\n".join(violations[:10]))
        statuses = collections.Counter(status for race in self.finished for status in race.statuses.values())
        say(
            f"{len(self.finished)} races, {sum(race.initial is not None for race in self.finished)} with If-Match: "
            f"{self.won} have one acknowledged winner, {unacknowledged} an unacknowledged one, "
            f"{len(self.finished) - self.won - unacknowledged} none; responses: {dict(sorted(statuses.items()))}"
        )

    def _wait_for_winner(self) -> None:
        before = self.won
        try:
            wait_until("a race has a winner", lambda: self.won > before)
        except ScriptError as error:
            raise ScriptError(f"{error}; last races: {self.finished[-3:]}") from None

    def _run(self, runner: int, numbers: Iterator[int]) -> None:
        number = next(numbers)
        path = f"{VERSIONED if number % 4 < 2 else PLAIN}/{runner}-{number}"
        initial = f"{path} initial".encode() if number % 2 else None
        if initial and not self._create(path, initial):
            return
        race = self._race(path, initial)
        with self._lock:
            self.finished.append(race)
            self.won += bool(race.bodies(WON))
        if not race.bodies(WON):
            self.stopping.wait(PAUSE_AFTER_FAILURE_S)

    def _create(self, path: str, body: bytes) -> bool:
        """Retries until the object exists. The condition keeps a late attempt from overwriting the race's winner."""
        while _put(random.choice(self.gateways), path, body, {"if-none-match": "*"}) not in (WON, PRECONDITION_FAILED):
            if self.stopping.wait(PAUSE_AFTER_FAILURE_S):
                return False
        return True

    def _race(self, path: str, initial: bytes | None) -> Race:
        condition = {"if-match": f'"{hashlib.md5(initial).hexdigest()}"'} if initial else {"if-none-match": "*"}
        start = threading.Barrier(len(self.gateways))

        def contend(s3: S3) -> tuple[bytes, int]:
            body = f"{path} through {s3.address}".encode()
            start.wait()
            return body, _put(s3, path, body, condition)

        return Race(path, initial, dict(self._contenders.map(contend, self.gateways)))

    def _read(self, race: Race) -> bytes | None:
        status, _, body = random.choice(self.gateways).call("GET", race.path)
        if status not in (200, 404):
            raise ScriptError(f"GET {race.path}: {status} {body[:300]!r}")
        return body if status == 200 else None


def _put(s3: S3, path: str, body: bytes, condition: dict[str, str]) -> int:
    """The status, or 0 without a response. No gateway is stopped, so that is a violation."""
    try:
        return int(s3.call("PUT", path, body, condition)[0])
    except OSError:
        return 0
